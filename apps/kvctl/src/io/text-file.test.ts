import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { decodeText } from "./text-file.ts";

const TEXT = "König\r\n€ 😀\n";

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${TEXT}`)],
  ["UTF-16, little-endian", Buffer.from(`\ufeff${TEXT}`, "utf16le")],
  ["UTF-16, big-endian", Buffer.from(`\ufeff${TEXT}`, "utf16le").swap16()],
  ["UTF-8 with the replacement character in it", Buffer.from(TEXT)],
])("decodes %s", (_name, bytes) => {
  expect(decodeText(bytes, "f")).toBe(TEXT);
});

test.each([
  [
    "Latin-1",
    Buffer.from("a\nKönig", "latin1"),
    "f: line 2, byte 2 is not valid UTF-8; save the file as UTF-8",
  ],
  ["a compressed file", gzipSync(TEXT), "f: input is gzip-compressed; decompress it with gunzip"],
  [
    "a truncated character",
    Buffer.from("\ufffd\n€").subarray(0, 6),
    "f: line 2, byte 1 is not valid UTF-8; save the file as UTF-8",
  ],
  [
    "an invalid byte after a literal U+FFFD",
    Buffer.from([0xef, 0xbf, 0xbd, 0xff]),
    "f: line 1, byte 4 is not valid UTF-8",
  ],
  ["UTF-16 without a mark", Buffer.from("a", "utf16le"), "f: line 1 contains a NUL byte"],
])("rejects %s and reports the position", (_name, bytes, message) => {
  expect(() => decodeText(bytes, "f")).toThrow(message);
});
