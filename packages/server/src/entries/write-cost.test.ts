import { quoteJson } from "@kv/store/internal";
import { expect, test } from "vitest";
import { newRequest } from "./v2/request.ts";
import { escapeBytes, measureInSlices, valueBytes } from "./write-cost.ts";

const EVERY_UNIT = Array.from({ length: 0x1_0000 }, (_, unit) => String.fromCharCode(unit)).join("");

test.each([
  ["every code unit", EVERY_UNIT],
  ["plain text", "plain é"],
  ["a line separator", "a\u2028"],
  ["surrogate pairs", "😀\ud83d😀\ude00\ud83d"],
])("a long value with invalid bytes and %s costs its length in JSON", (_name, part) => {
  const value = part + "\udcff".repeat(400_000) + part;
  expect(valueBytes(value)).toBe(quoteJson(value).length);
});

test("measuring in slices gives the same cost, which applies only to the measured value", async () => {
  const request = { ...newRequest("PUT", "/1/a"), val: `${"<".repeat(384 * 1024 - 1)}😀<` };
  const costBytes = escapeBytes(request.val);
  await measureInSlices(request);
  expect(request.measured?.costBytes).toBe(valueBytes(request.val));
  expect(escapeBytes(request.val, request.measured)).toBe(costBytes);
  const plain = "x".repeat(request.val.length);
  expect(escapeBytes(plain, request.measured)).toBe(0);
});
