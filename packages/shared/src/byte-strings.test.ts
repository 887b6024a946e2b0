import { isUtf8 } from "node:buffer";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { bytesToText, compareText, textToBytes } from "./byte-strings.ts";

const bytes = fc.oneof(
  fc.uint8Array({ maxLength: 40 }),
  // These bytes form valid and invalid UTF-8 sequences far more often than random ones.
  fc
    .array(fc.constantFrom(0x2f, 0x61, 0x80, 0xbf, 0xc3, 0xa9, 0xe2, 0xed, 0xa0, 0xf0, 0x9f, 0xf4, 0x90))
    .map((list) => Uint8Array.from(list)),
);

const CASES: readonly [name: string, bytes: readonly number[], text: string][] = [
  ["ASCII", [0x61, 0x00, 0x7f], "a\u0000\u007f"],
  ["two, three and four byte characters", [0xc3, 0xa9, 0xe2, 0x82, 0xac, 0xf0, 0x9f, 0x98, 0x80], "é€😀"],
  ["a byte order mark is kept", [0xef, 0xbb, 0xbf, 0x61], "\ufeffa"],
  ["a genuine U+FFFD stays one character", [0xef, 0xbf, 0xbd], "\ufffd"],
  ["a stray continuation byte", [0x61, 0x80, 0x62], "a\udc80b"],
  ["a sequence cut off at the end", [0xe2, 0x82], "\udce2\udc82"],
  ["a CESU surrogate is three stray bytes", [0xed, 0xa0, 0x80], "\udced\udca0\udc80"],
  ["an overlong slash is two stray bytes", [0xc0, 0xaf], "\udcc0\udcaf"],
  ["above U+10FFFF", [0xf4, 0x90, 0x80, 0x80], "\udcf4\udc90\udc80\udc80"],
];

test.each(CASES)("round-trips %s", (_name, list, text) => {
  expect(bytesToText(Uint8Array.from(list))).toBe(text);
  expect([...textToBytes(text)]).toEqual([...list]);
});

test("round-trips arbitrary bytes", async () => {
  await fc.assert(
    fc.property(bytes, (list) => {
      expect(textToBytes(bytesToText(list))).toEqual(list);
    }),
  );
});

test("compareText matches byte order", async () => {
  await fc.assert(
    fc.property(bytes, bytes, (a, b) => {
      const expected = Math.sign(Buffer.compare(a, b));
      expect(Math.sign(compareText(bytesToText(a), bytesToText(b)))).toBe(expected);
    }),
  );
});

test("sorts characters above U+FFFF after U+FFFD, unlike JavaScript", () => {
  expect(compareText("😀", "\ufffd")).toBeGreaterThan(0);
  expect(["😀", "\ufffd"].toSorted()).toEqual(["😀", "\ufffd"]);
});

test("encodes lone surrogates that are not stray bytes as U+FFFD", () => {
  expect([...textToBytes("\ud800a\udc7f")]).toEqual([0xef, 0xbf, 0xbd, 0x61, 0xef, 0xbf, 0xbd]);
});

test("does not allocate a string per invalid byte", () => {
  const stray = new Uint8Array(100_000).fill(0xff);
  const [decode, fromCharCode, encode] = [
    vi.spyOn(TextDecoder.prototype, "decode"),
    vi.spyOn(String, "fromCharCode"),
    vi.spyOn(TextEncoder.prototype, "encodeInto"),
  ];

  const text = bytesToText(stray);
  const back = textToBytes(text);
  const callCount = decode.mock.calls.length + fromCharCode.mock.calls.length + encode.mock.calls.length;
  vi.restoreAllMocks();

  expect(Buffer.compare(back, stray)).toBe(0);
  expect(text).toHaveLength(stray.length);
  expect(callCount).toBeLessThan(stray.length / 1_000);
});

test("round-trips multi-byte characters at chunk boundaries", () => {
  const characters = Buffer.from([
    0x61, 0xff, 0xc3, 0xa9, 0xe2, 0x82, 0xac, 0xf0, 0x9f, 0x98, 0x80, 0xe2, 0x82,
  ]);
  for (let shift = 0; shift < characters.length; shift++) {
    const list = Buffer.concat([Buffer.alloc(shift, 0x62), Buffer.alloc(30_000, characters)]);

    expect(Buffer.compare(textToBytes(bytesToText(list)), list)).toBe(0);
  }
});

/** The bytes on both sides of each boundary in the definition of UTF-8. */
const EDGES = [...Buffer.from("007f808f909fa0bfc0c1c2dfe0e1edeeeff0f1f4f5f8ff", "hex")];

/** Decodes one character at a time, and leaves the definition of UTF-8 to Node.js. */
function decodeSlowly(list: Buffer): string {
  let text = "";
  for (let at = 0; at < list.length;) {
    const length = [1, 2, 3, 4].find((size) => isUtf8(list.subarray(at, at + size)));
    text +=
      length === undefined ? String.fromCharCode(0xdc00 + list[at]!) : list.toString("utf8", at, at + length);
    at += length ?? 1;
  }
  return text;
}

test.each(EDGES)("accepts the same sequences that start with byte %i as Node.js", (lead) => {
  const list = Buffer.from(
    EDGES.flatMap((second) =>
      EDGES.flatMap((third) => [0x7f, 0x80, 0xbf, 0xc0].flatMap((last) => [lead, second, third, last])),
    ),
  );

  expect(bytesToText(list)).toBe(decodeSlowly(list));
});
