import { bytesToText, decodeWithStrayBytes } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import { simdTextLength } from "./simd-text-length.ts";

const BLOCK_BYTES = 16_384;

afterEach(() => void vi.unstubAllGlobals());

test("counts every pair of bytes like the decoder, whatever follows it", () => {
  const ends = [0x7f, 0x80, 0xbf, 0xc0];
  for (let lead = 0; lead < 256; lead++)
    for (const [third, fourth] of ends.flatMap((one) => ends.map((other) => [one, other] as const))) {
      const bytes = new Uint8Array(5 * 256);
      for (let second = 0; second < 256; second++) bytes.set([lead, second, third, fourth], 5 * second);

      expect(simdTextLength(bytes)).toBe(decodeWithStrayBytes(bytes).length);
    }
});

test.each(["é", "€", "😀"])("counts %s across the end of a block, and if it is cut off", (character) => {
  for (let start = BLOCK_BYTES - 20; start < BLOCK_BYTES + 20; start++) {
    const whole = Buffer.concat([Buffer.alloc(start, 0xff), Buffer.from(character)]);
    // The longer input comes first, so that its last bytes are still in the module's memory.
    for (let end = whole.length; end >= start; end--)
      expect(simdTextLength(whole.subarray(0, end))).toBe(bytesToText(whole.subarray(0, end)).length);
  }
});

test("returns the length of the text for any bytes", async () => {
  const piece = fc.oneof(
    fc.uint8Array({ minLength: 1, maxLength: 40 }),
    fc.string({ unit: "binary", minLength: 1 }).map((text) => Buffer.from(text)),
  );
  const pieces = fc.array(piece, { minLength: 1, maxLength: 20 });
  const property = fc.property(pieces, fc.nat(4 * BLOCK_BYTES), fc.nat(16), (all, sizeBytes, offset) => {
    const bytes = Buffer.alloc(offset + sizeBytes, Buffer.concat(all)).subarray(offset);

    expect(simdTextLength(bytes)).toBe(bytesToText(bytes).length);
  });
  await fc.assert(property, { numRuns: sampled(1_000) });
});

test.each([
  ["is missing", undefined],
  ["rejects the module", { Module: Symbol, Instance: Symbol }], // `new Symbol()` throws
])("a large binary value has the same length if WebAssembly %s", async (_name, api) => {
  const bytes = Buffer.alloc(50_001, Buffer.from([0xff, ...Buffer.from("aé€😀"), 0xff, 0xe2, 0x82]));
  vi.resetModules();
  const [simd, { binaryOf }] = [await import("./simd-text-length.ts"), await import("./binary-value.ts")];
  vi.stubGlobal("WebAssembly", api);

  expect(simd.simdTextLength(bytes)).toBeNull();
  expect(binaryOf(bytes, (all) => all.toString("latin1"))?.length).toBe(bytesToText(bytes).length);
});
