import { bytesToText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { canonicalPath } from "../path.ts";
import { homeOf, keyOfPath, pathOfKey } from "./key-mapping.ts";

const bases = fc.constantFrom("", ".", "..", "...", "_", "_x", "a", "value", "relative", "values", "\udcff");
const component = fc.tuple(fc.nat(3), bases).map(([tildes, base]) => "~".repeat(tildes) + base);
const keys = fc
  .oneof(
    fc.array(component, { minLength: 1, maxLength: 4 }).map((parts) => parts.join("/")),
    fc.array(component, { minLength: 1, maxLength: 4 }).map((parts) => `/${parts.join("/")}`),
    fc.uint8Array().map(bytesToText),
  )
  .filter((key) => key !== "");

test.each([
  ["/a/b", "/a/b"],
  ["a/b", "/~relative/a/b"],
  ["/", "/~"],
  ["/a/", "/a/~"],
  ["/a/../b", "/a/~../b"],
  ["/a/_x", "/a/~_x"],
  ["/a/~_x", "/a/~~_x"],
  ["/a/~b", "/a/~b"],
  ["/a/~value", "/a/~~value"],
  ["/a/~value/b", "/a/~value/b"],
  ["/~value", "/~value"],
  ["/~relative", "/~relative"],
  ["/~relative/a", "/~~relative/a"],
  ["~", "/~relative/~"],
])("stores the key %j at %j", (key, path) => {
  expect(pathOfKey(key)).toBe(path);
});

test("maps every key to a clean, visible path and back, also after it has moved", async () => {
  const property = fc.property(keys, (key) => {
    const path = pathOfKey(key);
    expect(canonicalPath(path)).toBe(path);
    expect([path, `${path}/~value`, `${path}/~value/~value`].map(keyOfPath)).toEqual([key, key, key]);
  });
  await fc.assert(property, { numRuns: 5_000 });
});

test("maps every visible file to a key whose file it is", async () => {
  const names = fc.array(
    component.filter((name) => !/^(?:\.{0,2}$|_)/.test(name)),
    { minLength: 1, maxLength: 4 },
  );
  const property = fc.property(names, (parts) => {
    const path = `/${parts.join("/")}`;
    expect(keyOfPath(path)).not.toBe("");
    expect(pathOfKey(keyOfPath(path)!)).toBe(homeOf(path));
  });
  await fc.assert(property, { numRuns: 5_000 });
});

test("gives hidden files no key", () => {
  expect(["/_a", "/a/_apply", "/_a/b", "/~relative/_a"].map(keyOfPath)).toEqual([null, null, null, null]);
});
