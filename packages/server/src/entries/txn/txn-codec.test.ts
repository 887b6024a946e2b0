import { bytesToText } from "@kv/store";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeRequest, encodeRequest, encodeSync } from "../v2/request-codec.ts";
import { newRequest } from "../v2/request.ts";
import { decodeTxnRequest, encodeTxnRequest } from "./txn-codec.ts";
import { KEY_TTL_MAX, newTxnRequest } from "./txn-request.ts";

const text = fc.oneof(fc.string({ unit: "grapheme" }), fc.uint8Array({ maxLength: 200 }).map(bytesToText));
const leaseId = fc.bigInt(0n, 2n ** 64n - 1n).map((id) => id.toString(16).padStart(16, "0"));
const index = fc.option(fc.maxSafeNat());
const shared = { ttl: fc.nat(KEY_TTL_MAX), owner: fc.option(text) };
const anyRequest = fc.record({
  idHigh: fc.nat(2 ** 32 - 1),
  idLow: fc.nat(2 ** 32 - 1),
  time: fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
  checks: fc.array(
    fc.record({
      path: text,
      exists: fc.option(fc.boolean()),
      value: fc.option(text),
      modifiedIndex: index,
      createdIndex: index,
    }),
  ),
  writes: fc.array(
    fc.record({
      ...shared,
      op: fc.constantFrom("set", "append", "delete"),
      path: text,
      value: text,
      lease: fc.option(leaseId),
      recursive: fc.boolean(),
    }),
  ),
  leaseOps: fc.array(
    fc.record({ ...shared, op: fc.constantFrom("grant", "renew", "revoke"), lease: leaseId }),
  ),
});

test("a TXN entry decodes to the request that was encoded", async () => {
  await fc.assert(
    fc.property(anyRequest, (fields) => {
      const request = { ...newTxnRequest({}), ...fields };
      expect(decodeTxnRequest(encodeTxnRequest(request))).toEqual(request);
    }),
    { seed: 47, numRuns: 50 },
  );
});

test("entries have the documented bytes", () => {
  const request = newTxnRequest({
    time: 2n,
    leaseOps: [{ op: "grant", lease: "0102030405060708", ttl: 9, owner: "a" }],
  });
  request.idLow = 1;
  const hex = "0801 120354584e 7802 a20612 1210 0804 2009 290807060504030201 3a0161".replaceAll(" ", "");
  expect(Buffer.from(encodeTxnRequest(request)).toString("hex")).toBe(hex);
  expect(() => decodeTxnRequest(Buffer.from(hex.replace("0804", "0807"), "hex"))).toThrow(
    "invalid operation",
  );

  const sync = Buffer.from(encodeRequest({ ...newRequest("SYNC", ""), time: 2n })).toString("hex");
  expect(Buffer.from(encodeSync(2n, 0)).toString("hex")).toBe(sync);
  expect(Buffer.from(encodeSync(2n, 500)).toString("hex")).toBe(`${sync}a806f403`);
  expect(decodeRequest(encodeSync(2n, 500))).toMatchObject({ time: 2n, leaseTickMs: 500 });
  expect(decodeTxnRequest(encodeSync(2n, 500))).toBeNull();
});
