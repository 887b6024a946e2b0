import { expect, test } from "vitest";
import { decodeFormText } from "./percent.ts";
import { decodePath } from "../../../../http/src/engine/url-escapes.ts";

/** Returns the wire form of a string, with one character per byte. */
const raw = (text: string): string => Buffer.from(text).toString("latin1");

test.each(["caf\u00e9", "caf\u00e9".repeat(100)])(
  "decodes unescaped non-ASCII bytes as UTF-8: %s",
  (text) => {
    expect(decodePath(raw(text))).toBe(text);
    expect(decodeFormText(raw(text))).toBe(text);
  },
);

test.each(["a+b", "a+b".repeat(100)])("decodes a plus as a space only in forms: %s", (text) => {
  expect(decodePath(text)).toBe(text);
  expect(decodeFormText(text)).toBe(text.replaceAll("+", " "));
});
