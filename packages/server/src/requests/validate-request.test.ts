// Whatever a program hands over: the member that was asked holds what the others read from the log, or refuses it.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { checkedRequest } from "./checked-request.ts";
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

test("what is taken is the same when it was written and read again", () => {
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
  fc.assert(
    fc.property(fields, (given) => {
      const own = checkedRequest(Object.assign(newRequest("PUT", ""), given as object));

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
])("%s is refused as %o", (field, value) => {
  const request = Object.assign(newRequest("PUT", "/1/a"), { [field]: value });

  expect(() => checkedRequest(request)).toThrow(`${field} of a request has to be`);
});
