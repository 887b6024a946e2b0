import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { decodeText } from "./text-file.ts";

const TEXT = "König\r\n€ 😀\n";

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${TEXT}`)],
  ["UTF-16, little end first", Buffer.from(`\ufeff${TEXT}`, "utf16le")],
  ["UTF-16, big end first", Buffer.from(`\ufeff${TEXT}`, "utf16le").swap16()],
  ["UTF-8 with the replacement character in it", Buffer.from(TEXT)],
])("%s is read as it was written", (_name, bytes) => {
  expect(decodeText(bytes, "f")).toBe(TEXT);
});

test.each([
  ["Latin-1", Buffer.from("a\nKönig", "latin1"), "f: line 2, byte 2 is not UTF-8: save it as UTF-8"],
  ["a compressed file", gzipSync(TEXT), "f: is compressed: unpack it with gunzip"],
  [
    "a character that is cut off",
    Buffer.from("\ufffd\n€").subarray(0, 6),
    "f: line 2, byte 1 is not UTF-8: save it as UTF-8",
  ],
  [
    "a foreign byte behind a real U+FFFD",
    Buffer.from([0xef, 0xbf, 0xbd, 0xff]),
    "f: line 1, byte 4 is not UTF-8",
  ],
  [
    "UTF-16 without a mark",
    Buffer.from("a", "utf16le"),
    "f: line 1 has a NUL, as UTF-16 without a byte-order mark has",
  ],
])("%s is refused with the place", (_name, bytes, message) => {
  expect(() => decodeText(bytes, "f")).toThrow(message);
});
