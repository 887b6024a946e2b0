import { expect, test } from "vitest";
import { asTyped } from "./command-line.ts";

/** What the system has of a command line, and what Node makes of it. */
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

test("bytes that are no UTF-8 stay what they are, among characters that are", () => {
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

test("a replacement character that was typed is one", () => {
  const { raw, argv } = typed(Buffer.from("get"), Buffer.from("/\ufffd"));

  expect(asTyped(argv, raw)).toEqual(["get", "/\ufffd"]);
});

test("where the system does not tell, the words are as Node has them", () => {
  expect(asTyped(["/\ufffd", ""], () => Buffer.alloc(0))).toEqual(["/\ufffd", ""]);
});

test("nobody is asked about text", () => {
  const words = ["set", "/ü", "x"];

  expect(
    asTyped(words, () => {
      throw new Error("asked");
    }),
  ).toBe(words);
});
