import { isAscii } from "node:buffer";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

const built = (name: string) => readFileSync(new URL(`../../dist/${name}`, import.meta.url));

test.each(["main.js", "gateway.js"])(
  "%s is ASCII, which halves the memory that its source occupies",
  (name) => {
    expect(isAscii(built(name))).toBe(true);
  },
);

test("LICENSES.txt keeps the legal comments that the bundles omit", () => {
  expect(built("LICENSES.txt").toString()).toContain("/*! ws. MIT License.");
});
