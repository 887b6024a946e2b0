// Checks that the message codes in the source and the entries of the troubleshooting page match.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "./documents.mjs";

const CODE = "[a-z][a-z0-9]*(?:-[a-z0-9]+)+";

/** The ways in which the source names a code. */
const PATTERNS = [
  // A field or variable, optionally with a condition: `code: "a-b"`, `code = x ? "a-b" : "c-d"`.
  new RegExp(String.raw`\bcode(?::| =)\s+(?:[^\n?]+\? )?"(${CODE})"(?: : "(${CODE})")?`, "g"),
  // The helpers that take a code as their first argument.
  new RegExp(String.raw`\b(?:check|options)\(\s*"(${CODE})"`, "g"),
];

const read = (path) => readFileSync(join(ROOT, path), "utf8");

function codesIn(path) {
  const source = read(path).replaceAll(/^ *(\/\/|\/?\*).*$/gm, "");
  const matches = PATTERNS.flatMap((pattern) => [...source.matchAll(pattern)]);
  return matches.flatMap((match) => match.slice(1)).filter((code) => code !== undefined);
}

const sources = globSync("{packages/*,apps/kvd}/src/**/*.ts", { cwd: ROOT });
const codes = new Set(sources.filter((path) => !/\.test\.ts$|\/testing\//.test(path)).flatMap(codesIn));
const headings = read("docs/operate/troubleshooting.md").matchAll(new RegExp(`^### (${CODE})$`, "gm"));
const entries = [...headings].map(([, code]) => code);

test("every message code has a troubleshooting entry", () => {
  expect([...codes].filter((code) => !entries.includes(code))).toStrictEqual([]);
});

test("every troubleshooting entry has a message code", () => {
  expect(entries.length).toBeGreaterThan(0);
  expect(entries.filter((code) => !codes.has(code))).toStrictEqual([]);
});

test("no code has two entries", () => {
  expect(entries.filter((code, i) => entries.indexOf(code) !== i)).toStrictEqual([]);
});
