import { expect, test } from "vitest";
import { IncrementalCopy } from "./incremental-copy.ts";

test("repeats only the failed step before the next one", async () => {
  const steps: string[] = [];
  const incremental = new IncrementalCopy("a", async (from, to) => {
    if (steps.push(from + to) === 2) throw new Error("cut off");
  });

  await incremental.follow("b");
  await expect(incremental.follow("c")).rejects.toThrow("cut off");
  await incremental.follow("d");

  expect(steps).toEqual(["ab", "bc", "bc", "cd"]);
});
