import { expect, test, vi } from "vitest";
import { catchUp } from "./catch-up.ts";

/** The steps that were copied while v3 had these indexes, and how long the rest will take under the hold. */
async function behind(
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

test("requests are held for little of what clients have changed in the meantime", async () => {
  expect(await behind([90_000, 93_000, 93_100], 1)).toStrictEqual({
    steps: ["0 to 90000", "90000 to 93000"],
    restMs: 100,
  });
});

test("few changes are not left to the hold where each takes long", async () => {
  expect(await behind([85, 100, 102], 200)).toStrictEqual({ steps: ["0 to 85", "85 to 100"], restMs: 400 });
});

test("nothing is copied where nothing has changed", async () => {
  expect(await behind([0], 1)).toStrictEqual({ steps: [], restMs: 0 });
});

test("who changes keys faster than they are copied is not run after for ever", async () => {
  expect(await behind([5_000, 10_000], 4)).toStrictEqual({ steps: ["0 to 5000"], restMs: 20_000 });
});
