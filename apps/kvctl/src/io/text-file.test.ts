import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { decodeText } from "./text-file.ts";

const TEXT = "König\r\n€ 😀\n";

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${TEXT}`)],
])("decodes %s", (_name, bytes) => {
  expect(decodeText(bytes, "f")).toBe(TEXT);
});

test.each([
  ["Latin-1", Buffer.from("a\nKönig", "latin1")],
  ["a compressed file", gzipSync(TEXT)],
  ["a truncated character", Buffer.from("a€").subarray(0, 3)],
  ["UTF-16, little-endian", Buffer.from("\ufeffa", "utf16le")],
  ["UTF-16, big-endian", Buffer.from("\ufeffa", "utf16le").swap16()],
])("rejects %s", (_name, bytes) => {
  expect(() => decodeText(bytes, "f")).toThrow("f is not UTF-8 text");
});
