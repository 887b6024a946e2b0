import { expect, test } from "vitest";
import { applyStallDetector } from "./apply-stall.ts";

test("reports a member that stays unhealthy and applies nothing for five seconds", () => {
  const state = { nowMs: 0, appliedAtMs: 0, isHealthy: false };
  const isStalled = applyStallDetector({
    electionMs: 1_000,
    now: () => state.nowMs,
    isHealthy: () => state.isHealthy,
    appliedAtMs: () => state.appliedAtMs,
  });
  const pollAt = (nowMs: number): boolean => {
    state.nowMs = nowMs;
    return isStalled();
  };

  expect([60_000, 64_999, 65_000].map(pollAt)).toEqual([false, false, true]);
  state.appliedAtMs = 66_000;
  expect([80_000, 85_000].map(pollAt)).toEqual([false, true]);
  state.isHealthy = true;
  expect(pollAt(90_000)).toBe(false);
});
