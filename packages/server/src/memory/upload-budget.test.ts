import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { UploadBudget } from "./upload-budget.ts";

test("admits uploads in arrival order, and one larger than the capacity alone", async () => {
  const budget = new UploadBudget(10, { allocated: () => {} });
  const admitted: number[] = [];
  for (const size of [4, 6, 50, 1]) void budget.reserve(size).then(() => admitted.push(size));
  const afterRelease = async (size: number): Promise<number[]> => {
    budget.release(size);
    await setImmediate();
    return admitted;
  };

  expect(await afterRelease(4)).toStrictEqual([4, 6]);
  expect(await afterRelease(6)).toStrictEqual([4, 6, 50]);
  expect(await afterRelease(50)).toStrictEqual([4, 6, 50, 1]);
});
