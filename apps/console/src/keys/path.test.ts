import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { decodeKey, encodeKey, isAtOrBelow, isHidden, nameOf, parentOf, shellWord, tidyKey } from "./path.ts";

test.each([
  ["/config/web", "/config/web"],
  ["/a b/ü/100%/#?&+", "/a%20b/%C3%BC/100%25/%23%3F%26%2B"],
  ["/😀/\udcff\udc80x\udce2\udc82", "/%F0%9F%98%80/%FF%80x%E2%82"],
  ["", ""],
])("the key %j round-trips through the URL form %s", (key, encoded) => {
  expect(encodeKey(key)).toBe(encoded);
  expect(decodeKey(encoded)).toBe(key);
});

test("leaves invalid percent escapes unchanged", () => {
  expect(decodeKey("/100%/%zz")).toBe("/100%/%zz");
});

test.each([
  ["/config/web", Buffer.from("/config/web")],
  ["/ a\u00a0/\tb\r\n", Buffer.from("/ a\u00a0/\tb\r\n")],
  ["/it's $HOME\\n/ü", Buffer.from("/it's $HOME\\n/ü")],
  [
    "/it's caf\udce9a\\n/ü",
    Buffer.concat([Buffer.from("/it's caf"), Buffer.of(0xe9), Buffer.from("a\\n/ü")]),
  ],
])("quotes the key %j for the shell", (key, bytes) => {
  expect(execFileSync("bash", ["-c", `printf %s ${shellWord(key)}`])).toEqual(bytes);
});

test("splits and normalizes keys", () => {
  expect([parentOf("/a/b"), parentOf("/a"), nameOf("/a/b")]).toEqual(["/a", "", "b"]);
  expect(tidyKey("a//b/")).toBe("/a/b");
  expect(tidyKey("/")).toBe("");
  expect([isAtOrBelow("/ab", "/a"), isAtOrBelow("/a/b", "/a"), isAtOrBelow("/x", "")]).toEqual([
    false,
    true,
    true,
  ]);
  expect([isHidden("/a/_b/c"), isHidden("/a_b")]).toEqual([true, false]);
});
