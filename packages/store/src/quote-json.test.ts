import { bytesToText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { quoteJson } from "./quote-json.ts";

// Pairs of a string and etcd's JSON encoding of it.
const CASES: readonly [text: string, printed: string][] = [
  ["", '""'],
  ["plain /'\u007f", '"plain /\'\u007f"'],
  ['"\\', '"\\"\\\\"'],
  ["\n\r\t", '"\\n\\r\\t"'],
  ["\u0000\b\f\u001f", '"\\u0000\\u0008\\u000c\\u001f"'],
  ["<a>&", '"\\u003ca\\u003e\\u0026"'],
  ["\u2028\u2029", '"\\u2028\\u2029"'],
  ["é€\u0085\ufeff\ufffe\ufffd", '"é€\u0085\ufeff\ufffe\ufffd"'],
  ["😀<", '"😀\\u003c"'],
  ["a\udcffb", '"a\\ufffdb"'],
  [bytesToText(Uint8Array.of(0xed, 0xa0, 0x80)), '"\\ufffd\\ufffd\\ufffd"'],
  [bytesToText(Uint8Array.of(0xc0, 0xaf)), '"\\ufffd\\ufffd"'],
];

test.each(CASES)("quotes %j like etcd", (text, printed) => {
  expect(quoteJson(text)).toBe(printed);
});

test.each(CASES)("quotes %j like etcd inside a long string", (text, printed) => {
  const [before, after] = ["a".repeat(300), "z".repeat(300)];

  expect(quoteJson(before + text + after)).toBe(`"${before}${printed.slice(1, -1)}${after}"`);
});

const codePoint = fc.integer({ min: 0, max: 0x10ffff }).map((code) => String.fromCodePoint(code));

test("JSON.parse restores any quoted string except lone surrogates", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: codePoint }), (text) => {
      expect(JSON.parse(quoteJson(text))).toBe(text.toWellFormed());
    }),
  );
});

test.each(["\udcff", "\b", "<", '"', "\u0001"])("does not allocate a string per escaped %j", (character) => {
  const text = character.repeat(100_000);
  const fromCharCode = vi.spyOn(String, "fromCharCode");
  const slice = vi.spyOn(String.prototype, "slice");
  const escaped = quoteJson(character).slice(1, -1);

  const quoted = quoteJson(text);
  const callCount = fromCharCode.mock.calls.length + slice.mock.calls.length;
  vi.restoreAllMocks();

  expect(quoted === `"${escaped.repeat(text.length)}"`).toBe(true);
  expect(callCount).toBeLessThan(text.length / 100);
});

test("quotes characters correctly at chunk boundaries", () => {
  const characters = '😀\udcff\b<é"';
  const printed = '😀\\ufffd\\u0008\\u003cé\\"';
  for (let shift = 0; shift < characters.length; shift++) {
    const quoted = quoteJson("a".repeat(shift) + characters.repeat(1_000));

    expect(quoted).toBe(`"${"a".repeat(shift)}${printed.repeat(1_000)}"`);
  }
});
