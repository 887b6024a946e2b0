import { bytesToText, compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import { storedValueOf } from "./binary-extern.ts";
import { binaryOf, BinaryValue, compareValues, peekText, type StoredValue } from "./binary-value.ts";
import {
  ALL,
  apply,
  bytesOf,
  changesSince,
  del,
  FILE,
  newStore,
  put,
  read,
  textOf,
} from "../test/support/flat.ts";
import { SortOrder, SortTarget } from "./flat/requests.ts";
import { JsonReader } from "./json-reader.ts";
import { JsonWriter } from "./json-writer.ts";
import { storedBytes, stringBytes } from "./memory-cost.ts";
import { quoteStored } from "./quote-json.ts";
import type { Store } from "./store.ts";

/** The bytes at which UTF-8's rules and JSON's escapes change. */
const EDGES = [
  0, 0x22, 0x3c, 0x5c, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xa8, 0xa9, 0xbf, 0xc0, 0xc1, 0xc2, 0xdf, 0xe0,
  0xe2, 0xed, 0xef, 0xf0, 0xf4, 0xf5,
];
const piece = fc.oneof(
  fc.uint8Array({ maxLength: 8 }).map((bytes) => [...bytes]),
  fc.array(fc.constantFrom(...EDGES), { maxLength: 8 }),
  fc
    .constantFrom("é", "€", "\u2028", "\u2029", "\u2027", "😀", "\u{10ffff}")
    .map((text) => [...Buffer.from(text)]),
);
const pieces = fc.array(piece, { maxLength: 30 }).map((all) => all.flat());

/** Invalid UTF-8 that is long enough to stay bytes. */
const binary = fc
  .tuple(pieces, fc.constantFrom(300, 301, 302, 303), pieces)
  .map(([start, length, end]) => Buffer.from([...start, 0xff, ...Buffer.alloc(length, "a"), ...end]));

const pack = (bytes: Buffer) => binaryOf(bytes, (all) => all.toString("latin1"))!;

const loaded = (json: string) => new JsonReader(Buffer.from(json)).value();

test("a binary value has the length, cost and JSON of its text, in chunks of any size", async () => {
  const property = fc.property(binary, fc.integer({ min: 1, max: 500 }), (bytes, step) => {
    const [value, text] = [pack(bytes), bytesToText(bytes)];
    const out = new JsonWriter(1);
    for (let at = 0; at < bytes.length;)
      at = out.binary(value.content, at, Math.min(bytes.length, at + step));

    expect([value.length, storedBytes(value)]).toEqual([text.length, stringBytes(text)]);
    expect(`"${Buffer.from(out.take(false)).toString()}"`).toBe(quoteStored(text));
    expect(loaded(quoteStored(text))).toEqual(value);
    expect([peekText(value), value.isBytes, String(value), String(value), value.isBytes]).toEqual([
      text,
      true,
      text,
      text,
      false,
    ]);
  });
  await fc.assert(property, { numRuns: sampled(3_000) });
});

test("values compare like their texts, in either form", async () => {
  const property = fc.property(binary, pieces, pieces, fc.nat(3), (shared, endA, endB, converted) => {
    const [a, b] = [endA, endB].map((end) => pack(Buffer.from([...shared, ...end]))) as [
      BinaryValue,
      BinaryValue,
    ];
    const order = Math.sign(compareText(peekText(a), peekText(b)));
    for (const value of [a, b].filter((_, at) => (converted >> at) % 2 === 1)) value.toString();

    expect(Math.sign(compareValues(a, b))).toBe(order);
  });
  await fc.assert(property, { numRuns: sampled(2_000) });
});

test.each([
  ["valid", "é".repeat(200)],
  ["short", "\udcff".repeat(100)],
  ["smaller than its bytes", `${"€".repeat(200)}\udcff`],
  ["with a surrogate that is no byte", `${"\udcff".repeat(200)}\ud800`],
  ["with stray bytes that form a character", `${"\udcff".repeat(200)}\udcc3\udca9`],
])("a loaded value stays text if it is %s", (_name, text) => {
  expect(loaded(JSON.stringify(text))).toBe(new JsonReader(Buffer.from(JSON.stringify(text))).string());
});

test.each(["\\x", "\\u12", "\\u00g0"])("rejects the escape %s after binary data", (escape) => {
  expect(() => loaded(`"${"\\udcff".repeat(200)}${escape}"`)).toThrow("escape");
});

const keys = fc.constantFrom("/a", "/a/b", "/c", "d");
const step = fc.tuple(
  fc.constantFrom("put", "put", "put", "touch", "refresh", "delete", "freeze", "restart"),
  keys,
  binary,
  fc.constantFrom(1, 1, 200),
);

const asText = (_name: string, value: unknown) => (value instanceof BinaryValue ? peekText(value) : value);

function everythingIn(store: Store) {
  const sorted = read(store, { ...ALL, sortOrder: SortOrder.DESCEND, sortTarget: SortTarget.VALUE });
  const sizes = [store.treeBytes, store.historyBytes, store.usage.at("/1")?.sizeBytes];
  return [JSON.stringify([sorted, changesSince(store, 0)], asText), sizes, textOf(store.freeze())];
}

test("a store gives the same results with binary values as with their texts, and converts none of them", async () => {
  const property = fc.property(fc.array(step, { maxLength: 14 }), (steps) => {
    const values: StoredValue[] = [];
    const [withBytes, withText] = [pack, bytesToText].map((convert) => {
      const store = newStore();
      const frozen = [];
      const watcher = store.watch("/1", { recursive: true, stream: true, since: 0 });
      for (const [kind, key, bytes, count] of steps) {
        const { path } = store.flat.locate(key);
        const exists = store.flat.get(key) !== null;
        if (kind === "put") {
          values.push(convert(Buffer.alloc(count * bytes.length, bytes)));
          apply(store, put(key, "", { value: values.at(-1)!, prevKv: true }));
        } else if (kind === "touch" && exists) apply(store, put(key, "", { ignoreValue: true }));
        else if (kind === "refresh" && exists)
          store.update(path, { value: "", expiration: 5n, refresh: true });
        else if (kind === "delete") apply(store, del(key, "\0", { prevKv: true }));
        else if (kind === "freeze") frozen.push(store.freeze());
        else if (kind === "restart") {
          const restarted = newStore();
          restarted.recover(Buffer.from(textOf(store.freeze())));
          expect(textOf(restarted.freeze())).toBe(textOf(store.freeze()));
          expect(restarted.treeBytes).toBe(store.treeBytes);
          expect(read(restarted, ALL).kvs.filter(({ value }) => typeof value === "string")).toEqual([]);
        }
      }
      watcher.close();
      return [everythingIn(store), frozen.map(textOf)];
    });

    expect(withBytes).toEqual(withText);
    expect(values.filter((value) => typeof value !== "string" && !value.isBytes)).toHaveLength(0);
  });
  await fc.assert(property, { numRuns: sampled(60) });
});

test("the nodes of an event with binary values are plain objects with their texts", () => {
  const bytes = Buffer.alloc(200, 0xff);
  const [withBytes, withText] = [pack, bytesToText].map((convert) => {
    const store = newStore();
    apply(store, put("/a", "", { value: convert(bytes) }));
    const options = { recursive: true, sorted: true };
    return [
      store.get("/1", options).node,
      store.usage.at("/1/a"),
      store.set("/1/a", { ...FILE, value: "" }).prevNode,
    ];
  });

  expect(storedValueOf(withBytes![2]!)).toMatchObject({ isBytes: true });
  expect(withBytes).toStrictEqual(withText);
  expect(JSON.stringify(structuredClone(withBytes))).toBe(JSON.stringify(withText));
});

test.each([2, 3])(
  "a restarted store of level %i has each value, and shares the latest with its tree",
  (level) => {
    const [store, restarted] = [newStore(level), newStore(level)];
    for (const byte of [0xfe, 0xff]) apply(store, put("/a", "", { value: pack(Buffer.alloc(200, byte)) }));

    restarted.recover(bytesOf(store.freezeWithLog()));

    expect(changesSince(restarted, 0)).toEqual(changesSince(store, 0));
    expect(changesSince(restarted, 0)[1]?.kv.value).toBe(restarted.flat.get("/a")?.value);
  },
);

test.each([pack, bytesToText])(
  "writes during a snapshot change nothing in it, wherever it pauses (%#)",
  async (convert) => {
    const property = fc.property(
      fc.array(fc.integer({ min: 200, max: 150_000 }), { minLength: 1, maxLength: 5 }),
      fc.nat(12),
      (sizes, pause) => {
        const store = newStore();
        const write = (byte: number) =>
          sizes.map((size, at) =>
            apply(store, put(`/${at}`, "", { value: convert(Buffer.alloc(size, byte)) })),
          );
        write(0xfe);
        write(0xff);
        const expected = textOf(store.freeze());
        const chunks = [];

        for (const chunk of store.freeze().slices())
          if (chunks.push(Buffer.from(chunk ?? [])) === pause) write(0xfd);

        expect(String(Buffer.concat(chunks)) === expected).toBe(true);
      },
    );
    await fc.assert(property, { numRuns: sampled(25) });
  },
);
