import { bytesToText } from "@kv/store";
import { describe, expect, test } from "vitest";
import { Layout } from "./layout.ts";

const PATHS = ["/1/a", "/1/a/b c/_ü", "/1/.kvd/op", "/2/users/root", "/1/\udcff"];

describe.each(["", "/v2", "team:"])("layout with prefix '%s'", (prefix) => {
  const layout = new Layout(prefix);

  test.each(PATHS)("%j maps to keys in one range and back", (path) => {
    const keys = { file: layout.file(path), directory: layout.directory(path), change: layout.change(path) };
    for (const [kind, key] of Object.entries(keys)) {
      expect(Buffer.compare(layout.all.key, key)).toBeLessThanOrEqual(0);
      expect(Buffer.compare(key, layout.all.end ?? key)).toBeLessThan(0);
      expect(layout.parseKey(key)).toStrictEqual({ kind, path });
    }
  });

  test("stores a file under its own path", () => {
    expect(bytesToText(layout.file("/1/a/b"))).toBe(`${prefix}/a/b`);
  });

  test("classifies invalid v2 paths and unknown control keys", () => {
    for (const name of ["//", "/a/", "/a//b", "/a/../b", "/."])
      expect(layout.parseKey(Buffer.from(prefix + name))).toStrictEqual({ kind: "nameless" });
    for (const name of [".kvd/x", ".other"])
      expect(layout.parseKey(Buffer.from(prefix + name))).toStrictEqual({ kind: "other" });
  });

  test("a directory's range includes its descendants but not its siblings", () => {
    const { key, end } = layout.filesBelow("/1/a");
    const isIn = (path: string): boolean => {
      const file = layout.file(path);
      return Buffer.compare(key, file) <= 0 && Buffer.compare(file, end ?? key) < 0;
    };
    expect(["/1/a/b", "/1/a/b/c", "/1/a", "/1/a0", "/1/a-b", "/1/ab/c"].map(isIn)).toStrictEqual([
      true,
      true,
      false,
      false,
      false,
      false,
    ]);
  });
});
