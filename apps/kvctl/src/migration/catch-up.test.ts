import { expect, test, vi } from "vitest";
import { catchUp } from "./catch-up.ts";

/** Simulates v3 advancing through `indexes`. Returns the copy rounds and the estimated hold duration. */
async function simulate(
  indexes: readonly number[],
  changeMs: number,
): Promise<{ steps: string[]; restMs: number }> {
  let nowMs = 0;
  using _ = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const steps: string[] = [];
  const read = indexes.map((index) => ({ index })).values();
  const { restMs } = await catchUp(
    { index: 0 },
    {
      read: async () => read.next().value ?? expect.unreachable(),
      copy: async ({ index: from }, { index: to }) => {
        steps.push(`${from} to ${to}`);
        nowMs += (to - from) * changeMs;
      },
    },
  );
  return { steps, restMs: Math.round(restMs) };
}

test("copies until only a small backlog remains for the hold", async () => {
  expect(await simulate([90_000, 93_000, 93_100], 1)).toStrictEqual({
    steps: ["0 to 90000", "90000 to 93000"],
    restMs: 100,
  });
});

test("runs another round if a few changes are slow to copy", async () => {
  expect(await simulate([85, 100, 102], 200)).toStrictEqual({ steps: ["0 to 85", "85 to 100"], restMs: 400 });
});

test("copies nothing if nothing changed", async () => {
  expect(await simulate([0], 1)).toStrictEqual({ steps: [], restMs: 0 });
});

test("stops if clients write faster than changes are copied", async () => {
  expect(await simulate([5_000, 10_000], 4)).toStrictEqual({ steps: ["0 to 5000"], restMs: 20_000 });
});
