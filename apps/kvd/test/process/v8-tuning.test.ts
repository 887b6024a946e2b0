// Checks in V8's own trace that kvd's settings take effect, because V8 may rename or ignore a flag.

import { execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const SCRIPT = `
  import { tuneV8 } from "${new URL("../../src/process/v8-tuning.ts", import.meta.url).href}";
  gc(); // finishes any marking that the imports have started
  tuneV8();
  const recent = [];
  for (let n = 0; n < 1_000; n++) {
    recent[n % 100] = new Array(40_000).fill(n);
    await new Promise((resolve) => setImmediate(resolve));
  }
`;

test.each([
  [192, false],
  [193, true],
])("with a heap of %i MiB, marking is incremental: %s", async (heapMib, isIncremental) => {
  const flags = ["--conditions=@kv/source", "--expose-gc", "--trace-gc", `--max-old-space-size=${heapMib}`];
  const args = [...flags, "--input-type=module", "--eval", SCRIPT];
  const { stdout } = await promisify(execFile)(process.execPath, args);

  // V8 gives "testing" as the reason for the one or two collections of gc().
  const trace = stdout.slice(stdout.lastIndexOf(") testing;"));
  expect(trace).toContain("Mark-Compact");
  expect(trace.includes("since start of marking")).toBe(isIncremental);
});
