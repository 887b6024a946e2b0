// Records what a release prints for the scripts in cases.ts.

import { hash } from "node:crypto";
import { appendFile, mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Case, CaseResult } from "../harness/replayer.ts";
import { CASES } from "./cases.ts";
import type { Script } from "./cases.ts";
import { ROOT, recordingOf } from "./script-runner.ts";
import type { ScriptRunner } from "./script-runner.ts";

/** The replayer's placeholders that can occur in output. A value precedes the values that it contains. */
const PLACEHOLDERS = ["TMP", "EP", "PEER0", "EPHOST", "ID0", "P", "U"];
const TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z/g;
const COUNTDOWN = /(?<="(?:ttl|remaining)": ?)\d+/g;
const NUMBER = /(\d+)/;

/** Writes a release's recording and its checksum. Fails if the recording exists, or if a case's output varies. */
export async function record(release: string, runner: ScriptRunner): Promise<void> {
  const lines: string[] = [];
  const unrepeatable: string[] = [];
  for (const script of CASES) {
    const input = caseOf(script);
    const first = await runner.run(input);
    // The write gives the second run another base index, even if the case only reads.
    await runner.run(caseOf({ name: "write", script: "true", keys: { a: "value=1" } }));
    const second = await runner.run(input);
    const expect = { code: first.actual?.code, stdout: templateOf(script, first, second) };
    const recorded = { ...input, expect };
    const { reasons } = await runner.run(recorded);
    if (reasons.length > 0) unrepeatable.push(`${script.name}: ${reasons.join("\n")}`);
    lines.push(`${JSON.stringify(recorded)}\n`);
  }
  if (unrepeatable.length > 0) throw new Error(`the output varies:\n${unrepeatable.join("\n")}`);
  const [file, text] = [recordingOf(release), lines.join("")];
  await mkdir(dirname(file), { recursive: true });
  await writeFile(file, text, { flag: "wx" });
  await appendFile(join(ROOT, "conformance/SHA256SUMS"), `${hash("sha256", text)}  kvctl/${release}.jsonl\n`);
}

function caseOf({ name, script, files, keys = {}, cluster }: Script): Case {
  const setup = Object.entries(keys).map(([key, form]) => ["PUT", `/v2/keys{{P}}/${key}`, form]);
  const env = { ETCDCTL_ENDPOINTS: "{{EP}}", P: "{{P}}" };
  const argv = [script.trim().replaceAll(/\n +/g, "\n")];
  const fields = { raw: true, env, files, setup, timeout: 60_000 };
  return { name, argv, ...fields, ...(cluster && { cluster }) };
}

/** Returns the first run's output with placeholders. A number that moves with the base index is an index. */
function templateOf(script: Script, first: CaseResult, second: CaseResult): string {
  const [base, otherBase] = [Number(first.vars["B"]), Number(second.vars["B"])];
  const others = masked(script, second).split(NUMBER);
  const parts = masked(script, first)
    .split(NUMBER)
    .map((part, at) => {
      const offset = Number(part) - base;
      if (part === others[at] || offset !== Number(others[at]) - otherBase) return part;
      return `{{B${offset < 0 ? "" : "+"}${offset}${part.startsWith("0") ? `:0${part.length}` : ""}}}`;
    });
  return parts.join("");
}

function masked({ name, varying = {} }: Script, { actual, reasons, vars }: CaseResult): string {
  if (actual === undefined || reasons.length > 0) throw new Error(`${name}: ${reasons.join("\n")}`);
  let text = actual.out;
  for (const placeholder of PLACEHOLDERS)
    text = text.replaceAll(String(vars[placeholder]), `{{${placeholder}}}`);
  text = text.replaceAll(TIME, "{{TIME}}").replaceAll(COUNTDOWN, "{{INT}}");
  for (const [placeholder, pattern] of Object.entries(varying))
    text = text.replaceAll(pattern, `{{${placeholder}}}`);
  return text;
}
