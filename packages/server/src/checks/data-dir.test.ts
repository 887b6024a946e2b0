import { posix, win32 } from "node:path";
import { expect, test } from "vitest";
import { isInside } from "./is-inside.ts";

test.each([
  [posix, "/srv", "/srv", true],
  [posix, "/srv", "/srv/kv/member", true],
  [posix, "/srv/log", "/srv/kv/member", false],
  [win32, "D:\\log", "D:\\log\\kv\\member", true],
  [win32, "D:\\log", "C:\\kv\\member", false],
])("%# $1 holds $2: $3", (system, directory, path, isIn) => {
  expect(isInside(directory, path, system)).toBe(isIn);
});
