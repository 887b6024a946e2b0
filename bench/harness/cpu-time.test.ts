import { expect, test } from "vitest";
import { machineTime, processTime } from "./cpu-time.ts";
import { foreignShare } from "./meter.ts";

test("counts guest time once and iowait as idle", () => {
  // user nice system idle iowait irq softirq steal guest guest_nice
  const stat = "cpu  1000 200 300 4000 500 60 70 80 900 100\ncpu0 1 2 3 4 5 6 7 8 9 10\n";

  expect(machineTime(stat)).toStrictEqual({ busySeconds: 17.1, stealSeconds: 0.8, totalSeconds: 62.1 });
});

test("parses a process whose name contains spaces and parentheses", () => {
  const stat = "42 (a) b (c) S 1 42 42 0 -1 4194304 5 6 7 8 100 200 300 400 20 0 1 0 99";

  expect(processTime(stat)).toStrictEqual({ ownSeconds: 3, endedChildrenSeconds: 7 });
});

test("counts CPU time outside the server and load generator as foreign load", () => {
  const from = { busySeconds: 10, totalSeconds: 100 };
  const to = { busySeconds: 13, totalSeconds: 104 };

  expect(foreignShare(from, to, 2)).toBe(0.25);
});

test("clamps foreign load to zero if the counters differ by a tick", () => {
  const from = { busySeconds: 10, totalSeconds: 100 };

  expect(foreignShare(from, { busySeconds: 12, totalSeconds: 104 }, 2.01)).toBe(0);
});
