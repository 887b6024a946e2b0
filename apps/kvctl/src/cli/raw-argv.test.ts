import { expect, test } from "vitest";
import { asTyped } from "./raw-argv.ts";

/** Builds the raw command line for `words`, and the argv that Node.js would decode from it. */
function typed(...words: readonly Buffer[]): {
  readonly raw: () => Buffer;
  readonly argv: readonly string[];
} {
  const raw = Buffer.concat([
    Buffer.from("node\0main.js\0"),
    ...words.flatMap((word) => [word, Buffer.of(0)]),
  ]);
  return { raw: () => raw, argv: words.map((word) => word.toString()) };
}

test("preserves non-UTF-8 bytes among valid characters", () => {
  const { raw, argv } = typed(
    Buffer.from("set"),
    Buffer.from("/Müller", "latin1"),
    Buffer.from("é\xff€", "utf8"),
  );

  expect(asTyped(argv, raw)).toEqual(["set", "/M\udcfcller", "é\xff€"]);
  expect(
    asTyped([Buffer.from([0xe2, 0x82, 0x41, 0xc3, 0xa9]).toString()], () =>
      Buffer.from([0xe2, 0x82, 0x41, 0xc3, 0xa9, 0]),
    ),
  ).toEqual(["\udce2\udc82Aé"]);
});

test("preserves a literal U+FFFD", () => {
  const { raw, argv } = typed(Buffer.from("get"), Buffer.from("/\ufffd"));

  expect(asTyped(argv, raw)).toEqual(["get", "/\ufffd"]);
});

test("falls back to argv if the raw command line is unavailable", () => {
  expect(asTyped(["/\ufffd", ""], () => Buffer.alloc(0))).toEqual(["/\ufffd", ""]);
});

test("does not read the raw command line for valid UTF-8", () => {
  const words = ["set", "/ü", "x"];

  expect(
    asTyped(words, () => {
      throw new Error("unexpected read");
    }),
  ).toBe(words);
});
