import { expect, test } from "vitest";
import { removalPartsOf } from "./transactions.ts";

test("a directory goes last, so that it still has its mark where only a part of it is gone", () => {
  const node = { value: "x", expiration: null };
  const files = Array.from({ length: 120 }, (_, i) => ({ ...node, path: `/1/registry/${i}` }));
  const directory = { ...node, path: "/1/registry", value: null };

  const parts = [...removalPartsOf([directory, ...files])];

  expect(parts.map(({ length }) => length)).toStrictEqual([50, 50, 21]);
  expect(parts.at(-1)?.at(-1)).toBe(directory);
});
