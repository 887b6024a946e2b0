import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatEntry } from "./format.ts";
import type { Entry } from "./format.ts";
import { parseEntries } from "./read.ts";

const entries: fc.Arbitrary<Entry> = fc.record({
  key: fc
    .string({ unit: "binary" })
    .map((text) => (text === "" ? "" : `/${text}`))
    .filter((key) => !key.split("/").some((part) => part === "." || part === "..")),
  value: fc.option(fc.string({ unit: "binary" })),
  ttl: fc.option(fc.integer({ min: 1 })),
});

test("any entry round-trips through a single line", async () => {
  await fc.assert(
    fc.property(entries, (entry) => {
      const line = formatEntry(entry);

      expect(line).not.toContain("\n");
      expect(parseEntries(line)).toEqual([entry]);
    }),
  );
});

test.each([
  ['{"key":"/a","valueBase64":"/w=!"}', '"valueBase64" must be standard, padded base64'],
  ['{"key":"/a","value":"v","valueBase64":"/w=="}', '"value" and "valueBase64" cannot be combined'],
  ["null", "not a JSON object"],
  ['"text"', "not a JSON object"],
  ['{"key":"a","dir":true}', '"key" must be empty or begin with a slash'],
  [
    '{"key":"a","value":"v"}',
    '"key" must begin with a slash, unless "value" is the base64 of a Consul export',
  ],
  ['{"key":"/a","flags":0,"value":"MQ=="}', '"/a" has an empty path component'],
  ['{"value":"v"}', '"key" must be empty or begin with a slash'],
  ['{"key":"/../a","value":"v"}', '"key" must not contain . or .. segments'],
  ['{"key":"/a/.","value":"v"}', '"key" must not contain . or .. segments'],
  ['{"key":"/a/./b","dir":true}', '"key" must not contain . or .. segments'],
  ['{"key":"/a"}', 'either "value" must be a string or "dir" must be true'],
  ['{"key":"/a","value":1}', 'either "value" must be a string or "dir" must be true'],
  ['{"key":"/a","value":"v","dir":true}', 'either "value" must be a string or "dir" must be true'],
  ['{"key":"/a","dir":false}', 'either "value" must be a string or "dir" must be true'],
  ['{"key":"/a","value":"v","ttl":0}', '"ttl" must be a positive integer'],
  ['{"key":"/a","value":"v","ttl":"5"}', '"ttl" must be a positive integer'],
])("rejects the line %j", (line, problem) => {
  expect(() => parseEntries("\n".repeat(6) + line)).toThrow(`Error:  line 7: ${problem}`);
});
