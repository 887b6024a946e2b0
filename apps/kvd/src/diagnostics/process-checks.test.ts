import { expect, test } from "vitest";
import { Diagnostics } from "@kv/server/internal/member";
import { coded, recordingLogger } from "../../test/support/recording-logger.ts";
import { processChecks } from "./process-checks.ts";

test.for([
  ["nothing for a healthy process", 500, 0.85, 50, []],
  ["an event-loop stall once a minute", 812, 0.5, 50, ["code=event-loop-stalled durationMs=812"]],
  ["nothing for a heap that is full briefly", 0, 0.9, 4, []],
  ["a heap that stays full", 0, 0.9, 14, ["code=heap-nearly-full usedPercent=90"]],
] as const)("reports %s", ([, stallMs, heapUsage, polls, expected]) => {
  const lines: string[] = [];
  const checks = processChecks(() => heapUsage);
  const diagnostics = new Diagnostics(checks, recordingLogger(lines), { now: () => 0 });

  for (let n = 0; n < polls; n++) diagnostics.run("poll", { stallMs });

  expect(coded(lines)).toStrictEqual(expected);
});
