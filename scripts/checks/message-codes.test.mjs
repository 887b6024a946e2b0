// Checks that the message codes in the source and the entries of the troubleshooting page match.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { readDocument, ROOT } from "./documents.mjs";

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
const PAGE = "docs/operate/troubleshooting.md";
// Codes that share an entry are listed in one heading.
const headings = read(PAGE).matchAll(new RegExp(`^### (${CODE}(?:, ${CODE})*)$`, "gm"));
const entries = [...headings].flatMap(([, list]) => list.split(", "));

test("every message code has a troubleshooting entry", () => {
  expect([...codes].filter((code) => !entries.includes(code))).toStrictEqual([]);
});

test("every troubleshooting entry has a message code", () => {
  expect(entries.length).toBeGreaterThan(0);
  expect(entries.filter((code) => !codes.has(code))).toStrictEqual([]);
});

test("every message code is an anchor of the page", () => {
  const { anchors } = readDocument(PAGE);

  expect(entries.filter((code) => !anchors.includes(code))).toStrictEqual([]);
});

test("every entry has text of its own", () => {
  expect(read(PAGE).match(/^### .*(?=\s+(<a id.*\s+)?(#|(?![^])))/gm)).toBeNull();
});

test("no code has two entries", () => {
  expect(entries.filter((code, i) => entries.indexOf(code) !== i)).toStrictEqual([]);
});
