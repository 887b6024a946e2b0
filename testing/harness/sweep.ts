// Fits a table of test cases into the long tier's time budget.

import { afterAll, beforeEach } from "vitest";
import { remainingMs, reportCoverage } from "../support/time-budget.mjs";

/** Skips the tests of this file that would start after the deadline, and reports how many ran. */
export function sweepUntilDeadline(unit: string): void {
  let [started, total] = [0, 0];
  beforeEach(({ skip }) => {
    total++;
    skip(remainingMs() === 0, "the time budget is used up");
    started++;
  });
  afterAll(() => reportCoverage(started, unit, total));
}
