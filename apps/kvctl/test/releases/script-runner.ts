// Runs the cases of kv's own kvctl commands against one build. Each case is a shell script, which the replayer of
// etcdctl's cases runs with `sh -e` in place of the program.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { replayer } from "../harness/replayer.ts";
import type { Case, CaseResult } from "../harness/replayer.ts";

/** The root of this checkout. */
export const ROOT: string = join(import.meta.dirname, "../../../..");

/** The defaults of 1 s and 5 s are too short for a loaded machine. */
const TIMEOUTS = "--timeout 30s --total-timeout 50s";

export interface ScriptRunner extends AsyncDisposable {
  /** Runs one case. Cases share a member and its index, so they must not overlap. */
  readonly run: (recorded: Case) => Promise<CaseResult>;
}

/** Returns the path of a release's recording. */
export function recordingOf(release: string): string {
  return join(ROOT, "conformance/kvctl", `${release}.jsonl`);
}

/** Starts a member of the built checkout `build`, and puts that checkout's kvctl on the scripts' PATH. */
export async function startScriptRunner(build: string): Promise<ScriptRunner> {
  await using stack = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "kvctl-releases-"));
  stack.defer(() => rm(directory, { recursive: true, force: true }));
  const kvctl = join(build, "apps/kvctl/dist/main.js");
  const launcher = `#!/bin/sh\nexec '${process.execPath}' '${kvctl}' ${TIMEOUTS} "$@"\n`;
  await writeFile(join(directory, "kvctl"), launcher, { mode: 0o755 });
  const serverArgs = [join(build, "apps/kvd/dist/main.js")];
  const spec = { args: ["--feature-level=1"] };
  const { members } = await replayer.startCluster(process.execPath, spec, directory, serverArgs);
  stack.defer(() => replayer.stopCluster(members));

  const variables = [
    `PATH=${directory}:${process.env["PATH"]}`,
    `FIXTURES=${join(ROOT, "packages/server/fixtures")}`,
  ];
  const options = {
    ctl: "env",
    ctlArgs: [...variables, "sh", "-ec"],
    endpoint: members[0]?.client ?? "",
    server: process.execPath,
    serverArgs,
    slow: 1,
  };
  const owned = stack.move();
  return {
    run: (recorded) => replayer.runCase(recorded, options),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
