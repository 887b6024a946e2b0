// Puts each historical bug back and searches for a seed that fails only with it. Ends with "N passed, N failed".
// A worker thread applies the edits as it loads the sources, so no file changes.
//
//   run-mutations.ts [COMMIT...]   try only the bugs that these commits fixed
//   --client                       try only the bugs that need applications
//   --seeds N                      seeds per bug (default 2000)

import { readFileSync } from "node:fs";
import { once } from "node:events";
import { registerHooks } from "node:module";
import process from "node:process";
import { parseArgs } from "node:util";
import { parentPort, Worker, workerData } from "node:worker_threads";
import { MUTATIONS, type Mutation } from "./mutations.ts";
import { remainingMs, reportCoverage } from "../support/time-budget.mjs";

interface Search extends Mutation {
  readonly from: number;
  readonly count: number;
}

type Found = { readonly seed: number; readonly invariant: string } | null;

if (parentPort === null) await main();
// oxlint-disable-next-line unicorn/require-post-message-target-origin -- this is not a window
else parentPort.postMessage(await search(workerData));

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    options: { seeds: { type: "string", default: "2000" }, client: { type: "boolean", default: false } },
    allowPositionals: true,
  });
  const chosen = MUTATIONS.filter(
    ({ commit, client }) =>
      (positionals.length === 0 || positionals.includes(commit)) && (client || !values.client),
  ).toSorted((a, b) => Number(a.seed === null) - Number(b.seed === null)); // known misses take longest
  let tried = 0;
  let passed = 0;
  let missed = 0;
  for (const mutation of chosen) {
    if (remainingMs() === 0) break;
    tried++;
    const { commit, name, seed } = mutation;
    const found = await inWorker({ ...mutation, from: seed ?? 1, count: Number(values.seeds) });
    const isCaught =
      found !== null && (await inWorker({ ...mutation, edits: [], from: found.seed, count: 1 })) === null;
    const result = found === null ? "not found" : `seed ${found.seed}, ${found.invariant}`;
    const caveat = found !== null && !isCaught ? ", which also fails without the bug" : "";
    const isKnownMiss = found === null && seed === null;
    const verdict = isCaught ? "ok    " : isKnownMiss ? "missed" : "FAILED";
    process.stdout.write(`${verdict} ${commit}: ${name}: ${result}${caveat}\n`);
    if (isCaught) passed++;
    if (isKnownMiss) missed++;
  }
  reportCoverage(tried, `mutations (${passed} caught, ${missed} known misses)`, chosen.length);
  const unknown = positionals.filter((wanted) => !chosen.some(({ commit }) => commit === wanted));
  const failed = tried + unknown.length - passed - missed;
  process.stdout.write(`${passed} passed, ${failed} failed\n`);
  if (failed > 0) process.exitCode = 1;
}

async function inWorker(data: Search): Promise<Found> {
  const [found] = await once(new Worker(new URL(import.meta.url), { workerData: data }), "message");
  return found;
}

async function search({ edits, from, count, stride = 1, ...mutation }: Search): Promise<Found> {
  const { client, takeover, sick, operator, retries } = mutation;
  const sources = new Map<string, string>();
  for (const [file, find, replace] of edits) {
    const url = new URL(`../../packages/${file}`, import.meta.url);
    const parts = (sources.get(url.href) ?? readFileSync(url, "utf8")).split(find);
    if (parts.length !== 2)
      throw new Error(`${file} has ${parts.length - 1} matches instead of 1 for: ${find}`);
    sources.set(url.href, parts.join(replace));
  }
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const source = sources.get(url);
      return source === undefined ? loaded : { ...loaded, source };
    },
  });
  const { simulate } = await import("./simulation.ts");
  const endMs = Date.now() + remainingMs() / 2; // a long search leaves time for the other bugs
  for (let seed = from; seed < from + count * stride; seed += stride) {
    const { violation } = await simulate({ seed, client, takeover, sick, operator, retries });
    if (violation !== null) return { seed, invariant: violation.invariant };
    if (Date.now() >= endMs) break;
  }
  return null;
}
