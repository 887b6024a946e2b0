import { expect, test, vi } from "vitest";
import { catchUp } from "./catch-up.ts";

/** The steps that were copied while v3 had these indexes, and what is left to be copied under the hold. */
async function stepsBehind(indexes: readonly number[]): Promise<{ steps: string[]; left: number }> {
  const steps: string[] = [];
  const read = indexes.map((index) => ({ index })).values();
  const { copied: last } = await catchUp(
    { index: 0 },
    {
      read: () => Promise.resolve(read.next().value ?? { index: -1 }),
      copy: ({ index: from }, { index: to }) => Promise.resolve(void steps.push(`${from} to ${to}`)),
    },
  );
  return { steps, left: (indexes.at(-1) ?? 0) - last.index };
}

test("requests are held for little of what clients have changed in the meantime", async () => {
  const { steps, left } = await stepsBehind([90_000, 93_000, 93_100]);

  expect(steps).toStrictEqual(["0 to 90000", "90000 to 93000"]);
  expect(left).toBe(100);
});

test("little is copied under the hold alone", async () => {
  expect((await stepsBehind([7])).steps).toStrictEqual([]);
});

test("who changes keys faster than they are copied is not run after for ever", async () => {
  expect((await stepsBehind([5_000, 10_000])).steps).toStrictEqual(["0 to 5000"]);
});

test.each([
  [[5_000, 10_000], 20_000],
  [[5_000, 5_100], 0],
])("behind the indexes %j the rest takes %i ms", async (indexes, expectedMs) => {
  using clock = vi.spyOn(performance, "now").mockReturnValue(0);
  const read = indexes.map((index) => ({ index })).values();

  const { restMs } = await catchUp(
    { index: 0 },
    {
      read: () => Promise.resolve(read.next().value ?? { index: -1 }),
      copy: () => Promise.resolve(void clock.mockReturnValue(20_000)),
    },
  );

  expect(restMs).toBe(expectedMs);
});
