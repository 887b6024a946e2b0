// The faster paths of the codec must agree with the generic one.

import { peekText, textOf, type BinaryValue } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { decodeEntry } from "../kinds.ts";
import { escapeBound, escapeBytes } from "../write-cost.ts";
import { jsonChunks, jsonOf, parseMessages } from "./json-codec.ts";
import { ENTRY_TXN, PUT_REQUEST, RANGE_RESPONSE, TXN_REQUEST, TXN_RESPONSE } from "./key-messages.ts";
import { encodeFrame, frameChunks, textOfBytes, valueOfBytes } from "./protobuf.ts";
import { isLarge, leaseIdOf, message, type Field, type Schema } from "./schema.ts";
import { V3_KIND } from "./v3-kind.ts";
import { DEFAULT_LIMITS } from "./v3-limits.ts";
import { isVerbatim, newV3Request } from "./v3-request.ts";
import { WATCH_HEAD } from "./watch-messages.ts";

const bytes = fc
  .oneof(
    fc.uint8Array({ maxLength: 4 }),
    fc.uint8Array({ minLength: 128, maxLength: 200 }),
    fc.string({ size: "medium" }).map((text) => Buffer.from(text)),
  )
  .map((some) => Buffer.from(some));
const lease = fc.oneof(fc.constant(0n), fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })).map(leaseIdOf);

const SCALARS: Partial<Record<Field["type"], fc.Arbitrary<unknown>>> = {
  int: fc.oneof(fc.nat(2), fc.maxSafeNat()),
  unsigned: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  long: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  string: fc.string(),
  bool: fc.boolean(),
  bytes: bytes.map(textOfBytes),
  value: bytes.map(valueOfBytes),
  lease,
};

const schemas = new Set<Schema>([TXN_REQUEST, TXN_RESPONSE, ENTRY_TXN, WATCH_HEAD]);
for (const { fields } of schemas)
  for (const field of fields) if (field.type === "message") schemas.add(field.schema());

const typeOf = (field: Field) =>
  field.type === "message" ? field.schema : field.type === "enum" ? field.names : field.type;

/** Returns the same message without shortcuts. */
function generic({ fields }: Schema): Schema {
  return message<Record<string, unknown>>(
    Object.fromEntries(fields.map((field) => [field.name, [field.number, typeOf(field), field]])),
  );
}

/** Generates the scalar fields of a message, and its header. */
function fieldsOf({ fields }: Schema): fc.Arbitrary<object> {
  const arbitraries = fields.flatMap((field) => {
    const isHeader = field.type === "message" && field.name === "header";
    const arbitrary = isHeader ? fieldsOf(field.schema()) : SCALARS[field.type];
    return arbitrary === undefined ? [] : [[field.name, arbitrary] as const];
  });
  return fc.record(Object.fromEntries(arbitraries), { requiredKeys: [] });
}

test.each([...schemas].map((schema) => [schema.fields.map(({ name }) => name).join(), schema] as const))(
  "the shortcuts of %s agree with the generic code",
  async (_name, schema) => {
    expect(schema.empty()).toStrictEqual(generic(schema).empty());
    await fc.assert(
      fc.property(fieldsOf(schema), (fields) =>
        encodeFrame(schema, fields).equals(encodeFrame(generic(schema), fields)),
      ),
    );
  },
);

const chunked = (response: object) =>
  Buffer.concat([...frameChunks(RANGE_RESPONSE, response)].filter((chunk) => chunk !== null));

test("a response has the same bytes and JSON with binary values as with their texts, whole or in chunks", async () => {
  const kv = fc.tuple(bytes, fc.constantFrom(1, 1, 400, 3_000), fc.boolean());
  const property = fc.property(fc.array(kv, { maxLength: 5 }), (parts) => {
    const [binary, text] = [valueOfBytes, textOfBytes].map((convert) => ({
      kvs: parts.map(([part, count, isConverted]) => {
        const value = convert(Buffer.alloc(count * part.length, count * part.length === 0 ? 0 : part));
        if (isConverted) textOf(value);
        return { key: textOfBytes(part), value, createRevision: 1, modRevision: 2, version: 3, lease: null };
      }),
    }));
    const json = jsonOf(RANGE_RESPONSE, text!);

    expect(encodeFrame(RANGE_RESPONSE, binary!).equals(encodeFrame(RANGE_RESPONSE, text!))).toBe(true);
    expect(chunked(binary!).equals(chunked(text!))).toBe(true);
    expect(chunked(binary!).readUInt32BE(1)).toBe(chunked(binary!).length - 5);
    expect(isLarge(RANGE_RESPONSE, binary!)).toBe(isLarge(RANGE_RESPONSE, text!));
    expect([...jsonChunks(RANGE_RESPONSE, binary!, "", "")].join("") === json).toBe(true);
    expect(
      parseMessages(RANGE_RESPONSE, json, DEFAULT_LIMITS)[0]?.kvs.map(({ value }) => typeof value),
    ).toEqual(binary!.kvs.map(({ value }) => typeof value));
  });
  await fc.assert(property, { numRuns: sampled(50) });
});

test("the admission gate measures a long binary value like its text, and keeps its bytes", () => {
  const value = valueOfBytes(Buffer.alloc(500_000, Buffer.of(0xff, 0x41, 0x00))) as BinaryValue;

  expect(escapeBytes(value)).toBe(escapeBytes(peekText(value)));
  expect(escapeBound(value)).toBeGreaterThanOrEqual(escapeBytes(value));
  expect(value.isBytes).toBe(true);
});

test("a request that its proposer applies without decoding equals its decoded entry", async () => {
  const anyText = fc
    .array(fc.constantFrom("a", "/", "é", "😀", "\udcc3", "\udca9", "\ud800"), { maxLength: 3 })
    .map((units) => units.join(""));
  const put = fc.record({
    key: anyText,
    value: fc.oneof(anyText, SCALARS.value!),
    lease: fc.option(fc.oneof(lease, fc.constant("1")), { freq: 2 }),
    prevKv: fc.boolean(),
    ignoreValue: fc.boolean(),
    ignoreLease: fc.boolean(),
    keptDepth: fc.nat(5),
  });
  const user = fc.option(fc.record({ name: anyText }), { nil: undefined });
  let verbatimCount = 0;
  const property = fc.property(
    put,
    user,
    fc.array(put, { maxLength: 1 }),
    fc.array(fc.record({ path: anyText, modifiedIndex: fc.nat() }), { maxLength: 1 }),
    (first, name, others, guards) => {
      const success = [first, ...others].map((fields) => ({
        requestPut: { ...PUT_REQUEST.empty(), ...fields } as never,
      }));
      const request = {
        ...newV3Request({ txn: { compare: [], success, failure: [] }, user: name, guards }),
        idLow: 1,
      };
      if (!isVerbatim(request)) return;
      verbatimCount++;

      expect(decodeEntry(V3_KIND.encode(request))).toEqual(request);
    },
  );
  await fc.assert(property, { numRuns: sampled(5_000) });
  expect(verbatimCount).toBeGreaterThan(10);
});
