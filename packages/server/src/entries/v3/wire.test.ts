import { bytesToText } from "@kv/store";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { FrameReader, Reader, WireError, Writer } from "./wire.ts";

describe("protobuf message", () => {
  test("round-trips at any size", () => {
    const long = Buffer.alloc(300_000, "x");
    const frame = new Writer()
      .number(1, 2 ** 52 + 1)
      .number(2, (1n << 63n) + 5n)
      .message(3, (inner) => inner.bytes(1, long).message(2, () => {}))
      .flag(4, false)
      .oneofNumber(5, 0)
      .frame();
    const [message = Buffer.alloc(0)] = new FrameReader().push(frame);
    const reader = new Reader(message);

    expect([reader.next(), reader.field, reader.number()]).toStrictEqual([true, 1, 2 ** 52 + 1]);
    expect([reader.next(), reader.field, reader.long()]).toStrictEqual([true, 2, (1n << 63n) + 5n]);
    expect([reader.next(), reader.field]).toStrictEqual([true, 3]);
    const inner = reader.message();
    expect([inner.next(), inner.bytes().equals(long), inner.next()]).toStrictEqual([true, true, true]);
    expect([inner.message().next(), inner.next()]).toStrictEqual([false, false]);
    expect([reader.next(), reader.field, reader.number(), reader.next()]).toStrictEqual([true, 5, 0, false]);
  });

  test("throws if it is truncated", () => {
    const frame = new Writer().bytes(1, Buffer.from("hello")).frame();
    const [message = Buffer.alloc(0)] = new FrameReader().push(frame);
    for (let end = 1; end < message.length; end++) {
      const reader = new Reader(message.subarray(0, end));
      expect(() => reader.next() && reader.bytes()).toThrow(WireError);
    }
  });

  test("skips unknown fields", () => {
    const message = Buffer.from([0x0d, 1, 2, 3, 4, 0x11, 1, 2, 3, 4, 5, 6, 7, 8, 0x1a, 1, 65, 0x20, 7]);
    const reader = new Reader(message);
    for (const field of [1, 2, 3]) {
      expect([reader.next(), reader.field]).toStrictEqual([true, field]);
      reader.skip();
    }
    expect([reader.next(), reader.number(), reader.next()]).toStrictEqual([true, 7, false]);
  });
});

test("reassembles frames from chunks of any size", () => {
  const texts = ["", "a", "b".repeat(200), "c"];
  const stream = Buffer.concat(texts.map((text) => new Writer().bytes(1, Buffer.from(text)).frame()));
  for (const size of [1, 2, 3, 7, 100, stream.length]) {
    const frames = new FrameReader();
    const found: string[] = [];
    for (let start = 0; start < stream.length; start += size) {
      for (const message of frames.push(stream.subarray(start, start + size))) {
        const reader = new Reader(message);
        reader.next();
        found.push(reader.text());
      }
    }
    expect(found).toStrictEqual(texts);
  }
});

test("writes a byte string as its bytes, around each size of the length prefix", async () => {
  const units = fc.uint8Array({ minLength: 1, maxLength: 5 });
  const length = fc.tuple(fc.constantFrom(0, 30, 125, 16_380), fc.nat(8)).map(([base, more]) => base + more);
  const property = fc.property(
    fc.oneof(units, fc.constant(Buffer.from("é€\u{1F600}"))),
    length,
    (unit, size) => {
      const bytes = Buffer.alloc(size, unit);
      const frame = new Writer().byteString(1, bytesToText(bytes)).number(2, 7).frame();

      expect(frame.equals(new Writer().bytes(1, bytes).number(2, 7).frame())).toBe(true);
    },
  );
  await fc.assert(property, { numRuns: 500 });
});

test("writes and reads every 64-bit integer as a varint", async () => {
  const property = fc.property(
    fc.bigInt({ min: -(2n ** 63n), max: 2n ** 64n - 1n }),
    fc.nat(63),
    (long, shift) => {
      const value = long >> BigInt(shift);
      const expected = [8];
      let rest = BigInt.asUintN(64, value);
      for (; rest > 127n; rest >>= 7n) expected.push(Number(rest & 127n) + 128);
      const message = new Writer().oneofNumber(1, value).frame().subarray(5);
      const reader = new Reader(message);

      expect([...message]).toEqual([...expected, Number(rest)]);
      expect(reader.next() && reader.long()).toBe(BigInt.asUintN(64, value));
    },
  );
  await fc.assert(property, { numRuns: 500 });
});
