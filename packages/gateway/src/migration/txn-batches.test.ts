import { expect, test } from "vitest";
import { removalBatchesOf } from "./txn-batches.ts";

test("deletes a directory's marker after its contents", () => {
  const node = { value: "x", expiration: null };
  const files = Array.from({ length: 120 }, (_, i) => ({ ...node, path: `/1/registry/${i}` }));
  const directory = { ...node, path: "/1/registry", value: null };

  const parts = [...removalBatchesOf([directory, ...files])];

  expect(parts.map(({ length }) => length)).toStrictEqual([50, 50, 21]);
  expect(parts.at(-1)?.at(-1)).toBe(directory);
});
