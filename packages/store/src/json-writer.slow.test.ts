import * as fc from "fast-check";
import { expect, test } from "vitest";
import { JsonWriter } from "./json-writer.ts";
import { quoteStored } from "./quote-json.ts";

test("matches quoteStored and String() for any initial buffer size", async () => {
  const text = fc.oneof(
    fc.string({ unit: "binary", maxLength: 40 }),
    fc.string({ maxLength: 40 }).map((part) => part.repeat(60)),
    fc
      .array(fc.integer({ min: 0, max: 0xffff }), { maxLength: 20 })
      .map((units) => String.fromCharCode(...units)),
  );
  const whole = fc.oneof(
    fc.nat(),
    fc.maxSafeNat(),
    fc.constantFrom(0, 9, 10, 2 ** 31 - 1, 2 ** 31, 2 ** 53 - 1),
  );
  await fc.assert(
    fc.property(fc.array(fc.oneof(text, whole), { maxLength: 20 }), fc.nat(100), (values, sizeBytes) => {
      const out = new JsonWriter(sizeBytes);
      for (const value of values)
        if (typeof value === "string") out.string(value);
        else out.number(value);

      const expected = values.map((value) =>
        typeof value === "string" ? quoteStored(value) : String(value),
      );
      expect(Buffer.from(out.take(false)).toString()).toBe(expected.join(""));
      expect(out.length).toBe(0);
    }),
  );
});
