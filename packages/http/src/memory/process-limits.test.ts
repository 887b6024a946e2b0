import { expect, test } from "vitest";
import { estimateOldSpace, heapUsageRatio, parseMaxOldSpace } from "./process-limits.ts";

test("the heap usage of this process is between 0 and 1", () => {
  expect(heapUsageRatio()).toBeGreaterThan(0);
  expect(heapUsageRatio()).toBeLessThan(1);
});

test.each([
  ["Node.js 20, 2 GiB", 1_048, 2_048, 1_024],
  ["Node.js 24, 512 MiB", 259, 512, 256],
  ["Node.js 24, 2 GiB", 1_120, 2_048, 1_024],
  ["Node.js 24, 4 GiB", 2_240, 4_096, 2_048],
  ["Node.js 24, 16 GiB", 4_288, 16_384, 4_096],
  ["Node.js 26, 256 MiB", 262, 256, 256],
])("%s: the estimate is just below V8's old generation", (_, limit, memory, old) => {
  const MIB = 2 ** 20;
  const estimate = estimateOldSpace(limit * MIB, memory * MIB);
  expect(estimate).toBeLessThanOrEqual(old * MIB);
  expect(estimate).toBeGreaterThan(0.9 * old * MIB);
});

test.each<[options: string, megabytes: number | null]>([
  ["", null],
  ["--max-old-space-size=0", null],
  ["--max-old-space-size-percentage=50", null],
  ["--enable-source-maps --max-old-space-size=128", 128],
  ["--max_old_space_size=8192 --max-old-space-size 512", 512],
])("the options %j set the old generation to %s MiB", (options, megabytes) => {
  expect(parseMaxOldSpace(options)).toBe(megabytes === null ? null : megabytes * 2 ** 20);
});
