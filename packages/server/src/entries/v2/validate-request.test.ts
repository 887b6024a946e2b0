// Checks that any input is either rejected or normalized to what other members decode from the raft log.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { validateRequest } from "./validate-request.ts";
import { decodeRequest, encodeRequest } from "./request-codec.ts";
import { newRequest } from "./request.ts";

const text = fc.string({
  unit: fc.constantFrom("a", "/", "é", "\ud83c", "\udf33", "\udcc3", "\udca9", "\udcff"),
});
const index = fc.oneof(
  fc.nat(),
  fc.bigInt({ min: 0n, max: 9n }),
  fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
);
const choice = fc.constantFrom(true, false, null, undefined, 0, 1);
const instant = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });

test("an accepted request round-trips through the codec", async () => {
  const fields = fc.record({
    path: text,
    val: text,
    prevValue: text,
    prevIndex: index,
    since: index,
    prevExist: choice,
    refresh: choice,
    expiration: instant,
    time: instant,
  });
  await fc.assert(
    fc.property(fields, (given) => {
      const own = validateRequest(Object.assign(newRequest("PUT", ""), given as object));

      expect(decodeRequest(encodeRequest(own))).toEqual(own);
    }),
  );
});

test.each<[string, unknown]>([
  ["val", 42],
  ["val", Buffer.from("x")],
  ["prevValue", null],
  ["path", undefined],
  ["prevIndex", -1],
  ["prevIndex", 1.5],
  ["prevIndex", "5"],
  ["since", 2n ** 64n],
  ["expiration", null],
  ["expiration", 1_700_000_000_000],
  ["expiration", BigInt(Date.UTC(2600, 0)) * 1_000_000n],
])("rejects %s set to %o", (field, value) => {
  const request = Object.assign(newRequest("PUT", "/1/a"), { [field]: value });

  expect(() => validateRequest(request)).toThrow(`${field} of a request has to be`);
});

const keyOf = (levels: number, name: string): string => `/1${`/${name}`.repeat(levels)}`;

test.each([
  ["998 levels of 1,000 characters", keyOf(998, "x".repeat(1_000))],
  ["a long directory with many levels below it", keyOf(1, "x".repeat(1_000_000)) + "/a".repeat(20)],
  ["names that JSON escapes", keyOf(998, "\u0001".repeat(10))],
])("a key with %s cannot be written, but can be read and deleted", (_, path) => {
  for (const method of ["PUT", "POST"] as const)
    expect(() => validateRequest(newRequest(method, path))).toThrow(
      expect.objectContaining({ errorCode: 209 }),
    );
  for (const method of ["QGET", "DELETE"] as const)
    expect(() => validateRequest(newRequest(method, path))).not.toThrow();
});

test.each([
  ["998 levels of 12 characters", keyOf(998, "x".repeat(12))],
  ["100 levels of 255 characters", keyOf(100, "x".repeat(255))],
  ["a 1 MB name", `${keyOf(20, "dir")}/${"x".repeat(1_000_000)}`],
])("a key with %s can be written", (_, path) => {
  expect(() => validateRequest(newRequest("PUT", path))).not.toThrow();
});
