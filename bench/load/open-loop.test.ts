import { expect, onTestFinished, test, vi } from "vitest";
import { percentile } from "../harness/median.ts";
import { sendAtRate } from "./open-loop.ts";

test("counts latency from the scheduled time plus the timer resolution if requests are sent late", async () => {
  const now = vi.spyOn(performance, "now").mockReturnValue(0);
  onTestFinished(() => now.mockRestore());

  expect(await sendAtRate(100, 3, async () => void now.mockReturnValue(50))).toStrictEqual([50, 38, 28]);
});

test("fails if a request fails", async () => {
  await expect(sendAtRate(1_000, 3, () => Promise.reject(new Error("503")))).rejects.toThrow("503");
});

test("percentiles use the nearest rank", () => {
  const values = Array.from({ length: 1_000 }, (_, n) => 1_000 - n);

  expect([0.5, 0.99, 0.999].map((share) => percentile(values, share))).toStrictEqual([500, 990, 999]);
});
