import { bytesToText } from "@kv/store";
import { expect, test } from "vitest";
import { decodeInvalidUtf8 } from "./invalid-utf8.ts";

/** The bytes on both sides of each boundary in the definition of UTF-8. */
const EDGES = [...Buffer.from("007f808f909fa0bfc0c1c2dfe0e1edeeeff0f1f4f5f8ff", "hex")];

test.each(EDGES)("decodes sequences that start with byte %i like the store", (lead) => {
  const bytes = Uint8Array.from(
    EDGES.flatMap((second) =>
      EDGES.flatMap((third) => [0x7f, 0x80, 0xbf, 0xc0].flatMap((last) => [lead, second, third, last])),
    ),
  );
  expect(decodeInvalidUtf8(bytes)).toBe(bytesToText(bytes));
});

test("decodes complete and truncated characters at the end like the store", () => {
  const bytes = Buffer.from("\ufeffaé€😀");
  for (let end = 0; end <= bytes.length; end++)
    expect(decodeInvalidUtf8(bytes.subarray(0, end))).toBe(bytesToText(bytes.subarray(0, end)));
});
