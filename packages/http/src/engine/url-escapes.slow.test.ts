import { bytesToText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodePath } from "./url-escapes.ts";

test("decodes any bytes in a path as the store does", async () => {
  const edge = fc.constantFrom(
    0,
    0x2b,
    0x7f,
    0x80,
    0x8f,
    0x90,
    0x9f,
    0xa0,
    0xbf,
    0xc1,
    0xc2,
    0xe0,
    0xed,
    0xf0,
    0xf4,
    0xff,
  );
  const text = fc.oneof(fc.string({ unit: "binary", maxLength: 2 }), fc.constant("\ufeff"));
  const part = fc.oneof(
    fc.array(edge).map((bytes) => Buffer.from(bytes)),
    text.map((one) => Buffer.from(one)),
  );
  await fc.assert(
    fc.property(fc.array(part), (parts) => {
      const bytes = Buffer.concat(parts);
      expect(decodePath(bytes.toString("hex").replaceAll(/../g, "%$&"))).toBe(bytesToText(bytes));
    }),
    { numRuns: 1_000 },
  );
});
