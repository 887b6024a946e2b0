import { expect, test } from "vitest";
import { digestsOf, isMissingIn } from "./digests.ts";

const file = (path: string, value: string | null) => ({ path, value, expiration: null });
const many = (count: number) => Array.from({ length: count }, (_, i) => file(`/1/${i}`, `${i}`));
const of = (files: ReturnType<typeof many>, includesHidden = true) =>
  digestsOf(new Map(files.map((one) => [one.path, one])), { includesHidden });

test.each([0, 1, 2, 1_000])("matches each of %i keys, but not with another value or name", (count) => {
  const digests = of(many(count));

  expect(many(count).filter((one) => isMissingIn(digests, one))).toEqual([]);
  expect(many(count).filter(({ path }) => !isMissingIn(digests, file(path, "other")))).toEqual([]);
  expect(isMissingIn(digests, file("/1/", "00"))).toBe(true);
});

test("digests of a listing ignore hidden keys and compare bytes as listed", () => {
  const digests = of([file("/1/a", "\ufffd")], false);

  expect(isMissingIn(digests, file("/1/_hidden", "1"))).toBe(false);
  expect(isMissingIn(digests, file("/1/a", "\udcff"))).toBe(false);
  expect(isMissingIn(of([]), file("/1/_hidden", "1"))).toBe(true);
});

test("omits the digests if there are too many keys", () => {
  const digests = of(many(100_001));

  expect(digests).toHaveLength(0);
  expect(isMissingIn(digests, file("/1/new", "1"))).toBe(false);
});
