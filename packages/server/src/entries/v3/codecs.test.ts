import { bytesToText } from "@kv/store";
import type { FlatTxn, FlatTxnResponse } from "@kv/store/internal";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { decodeEntry, kindOfEntry } from "../kinds.ts";
import { jsonChunks, jsonOf, parseMessages } from "./json-codec.ts";
import { PUT_REQUEST, RANGE_REQUEST, TXN_REQUEST, TXN_RESPONSE } from "./key-messages.ts";
import { decodeMessage, encodeFrame, frameChunks } from "./protobuf.ts";
import { isLarge, leaseIdOf } from "./schema.ts";
import { V3_KIND } from "./v3-kind.ts";
import { DEFAULT_LIMITS } from "./v3-limits.ts";
import { newV3Request } from "./v3-request.ts";
import { WireError } from "./wire.ts";

const UNLIMITED = { depth: 100, items: Infinity };
const bytes = fc.uint8Array({ maxLength: 12 }).map(bytesToText);
const lease = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(leaseIdOf);
const operation = fc.oneof(
  fc
    .record({ key: bytes, value: bytes, lease, prevKv: fc.boolean() })
    .map((put) => ({ requestPut: { ...PUT_REQUEST.empty(), ...put } })),
  fc
    .record({ key: bytes, revision: fc.maxSafeInteger(), sortTarget: fc.nat(4) })
    .map((range) => ({ requestRange: { ...RANGE_REQUEST.empty(), ...range } })),
);
const flat = fc.record({
  compare: fc.constant([]),
  success: fc.array(operation),
  failure: fc.array(operation),
});
const txn = fc
  .tuple(flat, flat)
  .map(([outer, requestTxn]): FlatTxn => ({ ...outer, failure: [{ requestTxn }] }));

const decode = (frame: Buffer) => decodeMessage(TXN_REQUEST, frame.subarray(5), DEFAULT_LIMITS);
const nested = (depth: number): FlatTxn => ({
  compare: [],
  success: depth === 0 ? [] : [{ requestTxn: nested(depth - 1) }],
  failure: [],
});

test("decodes what it encodes, as protobuf, as JSON and as an entry", async () => {
  const property = fc.property(
    txn,
    fc.nat(2 ** 32 - 1),
    fc.constantFrom(undefined, { name: "" }, { name: "a" }),
    (value, id, user) => {
      const request = { ...newV3Request({ txn: value, user }), idHigh: id, idLow: 2 ** 32 - 1 - (id % 7) };

      expect(decode(encodeFrame(TXN_REQUEST, value))).toEqual(value);
      expect(parseMessages(TXN_REQUEST, jsonOf(TXN_REQUEST, value), DEFAULT_LIMITS)).toEqual([value]);
      expect(decodeEntry(V3_KIND.encode(request))).toMatchObject(request);
    },
  );
  await fc.assert(property);
});

test("keeps the bytes of an entry, which needs feature level 2", () => {
  const success = [
    { requestPut: { ...PUT_REQUEST.empty(), key: "k", value: "v", lease: "0000000000000007", keptDepth: 2 } },
  ];
  const parts = {
    txn: { compare: [], success, failure: [] },
    user: { name: "u" },
    guards: [{ path: "/1", modifiedIndex: 3 }],
  };
  const entry = V3_KIND.encode({ ...newV3Request(parts), idLow: 9 });

  expect(Buffer.from(entry).toString("hex")).toMatchInlineSnapshot(
    `"080912025633aa06ad8080000a958080001290808000128b8080000a016b1201761807a006021a838080000a017522868080000a022f311003"`,
  );
  expect(kindOfEntry(entry).level).toBe(2);
  expect(decodeEntry(entry.subarray(0, -1))).toBeNull();
});

test("ignores a kept depth that a client sends", () => {
  const put = Buffer.from([0x0a, 1, 0x6b, 0xa0, 0x06, 5]);

  expect(decodeMessage(PUT_REQUEST, put, DEFAULT_LIMITS)).toStrictEqual({ ...PUT_REQUEST.empty(), key: "k" });
});

test("encodes a large response in chunks that equal the whole", () => {
  const header = { revision: 1 };
  const kvs = Array.from({ length: 3_000 }, (_, at) => ({
    key: `k${at}`,
    value: at === 7 ? "\udcff".repeat(300_000) : "é".repeat(100),
    createRevision: 1,
    modRevision: at,
    version: 1,
    lease: null,
  }));
  const responses = [
    { responseRange: { header, kvs, more: true, count: 3 } },
    { responsePut: { header, prevKv: kvs[7] } },
  ];
  const response: FlatTxnResponse = {
    header,
    succeeded: true,
    responses: [{ responseTxn: { header, succeeded: false, responses } }],
  };
  const whole = jsonOf(TXN_RESPONSE, response);

  const chunks = [...frameChunks(TXN_RESPONSE, response)].filter((chunk) => chunk !== null);

  const frame = Buffer.concat(chunks);
  expect([isLarge(TXN_RESPONSE, response), chunks.length > 10, frame.readUInt32BE(1)]).toEqual([
    true,
    true,
    frame.length - 5,
  ]);
  expect(jsonOf(TXN_RESPONSE, decodeMessage(TXN_RESPONSE, frame.subarray(5), UNLIMITED)) === whole).toBe(
    true,
  );
  expect([...jsonChunks(TXN_RESPONSE, response, "<", ">")].join("") === `<${whole}>`).toBe(true);
});

describe("bad input", () => {
  test("causes only a WireError, whichever bytes are changed", async () => {
    const property = fc.property(txn, fc.nat(), fc.nat(255), (value, position, byte) => {
      const [frame, json] = [encodeFrame(TXN_REQUEST, value), Buffer.from(jsonOf(TXN_REQUEST, value))];
      for (const input of [frame, json]) input[position % input.length] = byte;
      for (const parse of [
        () => decode(frame),
        () => parseMessages(TXN_REQUEST, json.toString(), DEFAULT_LIMITS),
      ]) {
        let error: unknown = new WireError();
        try {
          parse();
        } catch (thrown) {
          error = thrown;
        }
        expect(error).toBeInstanceOf(WireError);
      }
    });
    await fc.assert(property, { numRuns: sampled(500) });
  });

  test.each([
    ["nested too deeply", nested(600)],
    ["too many parts", { compare: [], success: Array.from({ length: 20_000 }, () => ({})), failure: [] }],
  ])("is rejected if it is or has %s", (message, value) => {
    expect(() => decode(encodeFrame(TXN_REQUEST, value))).toThrow(message);
    expect(() => parseMessages(TXN_REQUEST, jsonOf(TXN_REQUEST, value), DEFAULT_LIMITS)).toThrow(message);
  });

  test.each([
    '{"key":"!"}',
    '{"key":1}',
    '{"lease":1.5}',
    '{"lease":"9223372036854775808"}',
    '{"prev_kv":"yes"}',
    "[]",
    "7",
    "{",
  ])("in JSON is rejected: %s", (text) => {
    expect(() => parseMessages(PUT_REQUEST, text, DEFAULT_LIMITS)).toThrow(WireError);
  });

  test("does not include a sequence of objects, a long integer or camel case", () => {
    const text = '{"lease":9223372036854775807,"key":"fQ"}\n{"prevKv":true,"unknown":"}{"}';

    expect(parseMessages(PUT_REQUEST, text, DEFAULT_LIMITS)).toMatchObject([
      { lease: "7fffffffffffffff", key: "}" },
      { prevKv: true },
    ]);
  });
});
