import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Slab } from "./slab.ts";

test("returns zeroed, non-overlapping chunks of the requested length", async () => {
  const lengths = fc.oneof(fc.nat({ max: 300 }), fc.constantFrom(4_095, 4_096, 4_097, 70_000));
  await fc.assert(
    fc.property(fc.array(lengths, { maxLength: 100 }), (sizes) => {
      const slab = new Slab();
      const chunks = sizes.map((length, n) => {
        const chunk = slab.cut(length);
        const isEmpty = chunk.length === length && chunk.every((byte) => byte === 0);
        chunk.fill(n + 1);
        return { chunk, isEmpty };
      });

      expect(chunks.every(({ isEmpty }) => isEmpty)).toBe(true);
      expect(chunks.every(({ chunk }, n) => chunk.every((byte) => byte === n + 1))).toBe(true);
    }),
  );
});

test("shares a buffer between small chunks but not large ones", () => {
  const slab = new Slab();

  expect(slab.cut(100).buffer).toBe(slab.cut(4_096).buffer);
  expect(slab.cut(4_097).buffer.byteLength).toBe(4_097);
});
