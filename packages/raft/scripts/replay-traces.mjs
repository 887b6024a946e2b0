// Replays recorded raft executions. Prints one line per trace, then "N passed, N failed". Set KV_RAFT_TRACES
// to use another trace directory.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { judge } from "../test/support/traces/replay.ts";
import { parseTrace } from "../test/support/traces/trace-format.ts";

const directory = process.env.KV_RAFT_TRACES ?? join(import.meta.dirname, "../../../conformance/raft-traces");
const files = readdirSync(directory).filter((file) => file.endsWith(".jsonl.gz"));

/** Replays one file. An exception counts as a failure, so that the remaining files still run. */
function judgeFile(file) {
  try {
    return judge(parseTrace(gunzipSync(readFileSync(join(directory, file))).toString()));
  } catch (error) {
    return { name: file, isPassed: false, text: String(error) };
  }
}

let passed = 0;
for (const file of files) {
  const { name, isPassed, text } = judgeFile(file);
  if (isPassed) passed++;
  process.stdout.write(`${isPassed ? "ok    " : "FAILED"} ${name}: ${text}\n`);
}
process.stdout.write(`${passed} passed, ${files.length - passed} failed\n`);
if (passed === 0 || passed < files.length) process.exitCode = 1;
