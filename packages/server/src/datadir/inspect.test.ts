import { posix, win32 } from "node:path";
import { expect, test } from "vitest";
import { isInside } from "./inspect.ts";

test.each([
  [posix, "/srv", "/srv", true],
  [posix, "/srv", "/srv/kv/member", true],
  [posix, "/srv/log", "/srv/kv/member", false],
  [win32, "D:\\log", "D:\\log\\kv\\member", true],
  [win32, "D:\\log", "C:\\kv\\member", false],
])("%# $1 contains $2: $3", (system, directory, path, isIn) => {
  expect(isInside(directory, path, system)).toBe(isIn);
});
