import * as fc from "fast-check";
import { posix } from "node:path";
import { expect, test } from "vitest";
import type { EtcdError } from "./errors.ts";
import { cleanPath, isBelow, isHiddenBelow, MAX_PATH_DEPTH } from "./path.ts";

const CASES: readonly [raw: string, clean: string][] = [
  ["", "/"],
  ["/", "/"],
  ["//", "/"],
  ["a", "/a"],
  ["/a/", "/a"],
  ["/a//b", "/a/b"],
  ["/a/./b", "/a/b"],
  ["/a/../b", "/b"],
  ["/../a", "/a"],
  ["/a/..", "/"],
  ["/.", "/"],
  ["/.a/..b/...", "/.a/..b/..."],
  ["/a.", "/a."],
];

test.each(CASES)("cleans %j to %j", (raw, clean) => {
  expect(cleanPath(raw)).toBe(clean);
});

test("cleanPath matches posix.normalize and is idempotent", async () => {
  const part = fc.constantFrom("a", "bc", ".", "..", "", "...", ".x", "_h");
  await fc.assert(
    fc.property(fc.array(part), (parts) => {
      const clean = cleanPath(parts.join("/"));
      const expected = posix.normalize(`/${parts.join("/")}`);
      expect(clean).toBe(expected.length > 1 ? expected.replace(/\/$/, "") : "/");
      expect(cleanPath(clean)).toBe(clean);
    }),
  );
});

test("limits a path to 1,000 levels after cleaning", () => {
  const deepest = "/a".repeat(MAX_PATH_DEPTH);

  expect(cleanPath(deepest)).toBe(deepest);
  expect(cleanPath(`/b/..${deepest}`)).toBe(deepest);
  for (const tooDeep of [`${deepest}/a`, `${deepest}//a`]) {
    expect(() => cleanPath(tooDeep)).toThrow(
      expect.objectContaining({ errorCode: 209, index: 0 }) as EtcdError,
    );
  }
});

test("isBelow matches only strict descendants", () => {
  expect(isBelow("/a/b", "/a")).toBe(true);
  expect(isBelow("/a", "/")).toBe(true);
  expect(isBelow("/ab", "/a")).toBe(false);
  expect(isBelow("/a", "/a")).toBe(false);
  expect(isBelow("/", "/")).toBe(false);
});

test("isHiddenBelow considers only components under the directory", () => {
  expect(isHiddenBelow("/_a", "/")).toBe(true);
  expect(isHiddenBelow("/a/_b/c", "/a")).toBe(true);
  expect(isHiddenBelow("/_a/b", "/_a")).toBe(false);
  expect(isHiddenBelow("/a/b_c", "/a")).toBe(false);
});
