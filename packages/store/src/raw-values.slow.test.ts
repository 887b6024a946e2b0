import { bytesToText, textToBytes } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import { binaryOf, rawFormOf, RawValue, type StoredValue } from "./binary-value.ts";
import { StoreDataError } from "./errors.ts";
import { apply, del, FILE, newStore, put, textOf } from "../test/support/flat.ts";
import { latin1Of } from "./latin1.ts";
import { storedBytes, stringBytes } from "./memory-cost.ts";
import type { FrozenStore } from "./snapshot-writer.ts";
import type { Store } from "./store.ts";

const piece = fc.oneof(
  fc.uint8Array({ maxLength: 8 }),
  fc.constantFrom("é", "€", "😀", '"', "\n", "#9:", "\\").map(textToBytes),
);

/** Invalid UTF-8 on both sides of the lengths at which the forms change. */
const binary = fc
  .tuple(fc.array(piece, { maxLength: 20 }), fc.constantFrom(20, 127, 128, 129, 300, 5_000))
  .map(([pieces, length]) => Buffer.alloc(length, Buffer.concat([Buffer.of(0xff), ...pieces])));

/** Returns a value as the v3 API decodes it. */
const decoded = (bytes: Uint8Array): StoredValue => binaryOf(bytes, latin1Of) ?? bytesToText(bytes);

const bytesOf = (frozen: FrozenStore): Buffer =>
  Buffer.concat([...frozen.slices()].filter((chunk) => chunk !== null));

function loaded(snapshot: Uint8Array): Store {
  const store = newStore(2);
  store.recover(snapshot);
  return store;
}

async function loadedInChunks(snapshot: Uint8Array, chunkBytes: number): Promise<Store> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < snapshot.length; at += chunkBytes) yield snapshot.subarray(at, at + chunkBytes);
  }
  const store = newStore(2);
  await store.recoverInSlices(chunks(), { pause: async () => {} });
  return store;
}

const countsOf = (store: Store) => [store.treeBytes, store.valueChars, store.usage.at("/1/a")?.sizeBytes];

test("the raw form depends only on the text, and yields it in slices of any size", async () => {
  const property = fc.property(binary, fc.integer({ min: 1, max: 200 }), (bytes, sliceBytes) => {
    const [text, converted] = [bytesToText(bytes), decoded(bytes)];
    converted.toString();
    const raw = rawFormOf(text);

    expect([rawFormOf(decoded(bytes)), rawFormOf(converted)]).toStrictEqual([raw, raw]);
    expect(String(raw)).toBe(text);
    if (raw instanceof RawValue) expect([...raw.textSlices(sliceBytes)].join("")).toBe(text);
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(2_000) });
});

test.each(["\ud800", "\udcc3\udca9"])("a text that no bytes decode to stays text (%#)", (end) => {
  const text = "\udcff".repeat(200) + end;
  expect(rawFormOf(text)).toBe(text);
});

test("a raw value never costs more than its text, which admission takes as the upper bound", () => {
  for (let sizeBytes = 60_000; sizeBytes < 280_000; sizeBytes += 251) {
    const length = Math.ceil(sizeBytes / 2) + 24;
    const raw = new RawValue("\xff".repeat(sizeBytes), length);
    expect(storedBytes(raw)).toBeLessThanOrEqual(stringBytes("\udcff".repeat(length)));
  }
});

test("a binary value counts twice below level 3 and once at level 3, also after it is read", () => {
  const sizes = [2, 3].map((level) => {
    const store = newStore(level);
    store.set("/1/a", { ...FILE, value: "" });
    const before = store.treeBytes;
    store.set("/1/a", { ...FILE, value: "\udcff".repeat(1_000) });
    expect(store.peek("/1/a")).toBe("\udcff".repeat(1_000));
    return [store.treeBytes - before, store.peekNode("/1/a")?.stored];
  });

  expect(sizes).toMatchObject([
    [2_000, expect.any(String)],
    [1_048, { isBytes: true }],
  ]);
});

const step = fc.tuple(
  fc.constantFrom("v3", "v3", "v2", "read", "delete", "upgrade"),
  fc.constantFrom("/a", "/a/b", "/a/c", "d"),
  binary,
);

function run(steps: readonly (readonly [string, string, Buffer])[], convert = decoded): Store {
  const store = newStore(2);
  for (const [kind, key, bytes] of steps) {
    const { path } = store.flat.locate(key);
    const exists = store.flat.get(key) !== null;
    if (kind === "v3") apply(store, put(key, "", { value: convert(bytes) }));
    else if (kind === "v2" && exists) store.set(path, { ...FILE, value: bytesToText(bytes) });
    else if (kind === "read" && exists) store.peek(path);
    else if (kind === "delete") apply(store, del(key));
    else if (kind === "upgrade") store.featureLevel = 3;
  }
  store.featureLevel = 3;
  return store;
}

test("an upgraded store has the counts and the content of one that loads its snapshot", async () => {
  const steps = fc.array(step, { maxLength: 16 });
  const property = fc.property(steps, fc.integer({ min: 1, max: 9_000 }), async (all, chunkBytes) => {
    const [store, withText] = [run(all), run(all, bytesToText)];
    const json = textOf(store.freeze());
    const restarted = await loadedInChunks(bytesOf(store.freezeWithLog()), chunkBytes);

    expect(JSON.parse(json)).toMatchObject({ CurrentVersion: "kv3" });
    for (const other of [withText, restarted, loaded(textToBytes(json))]) {
      other.checkInvariants();
      expect([textOf(other.freeze()), countsOf(other)]).toEqual([json, countsOf(store)]);
    }
    expect(restarted.historyBytes).toBe(store.historyBytes);
    expect(bytesOf(withText.freezeRaw()).equals(bytesOf(store.freezeRaw()))).toBe(true);
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(200) });
});

test("below level 3, a member's snapshot is the public JSON", () => {
  const store = run([["v3", "/a", Buffer.alloc(300, 0xff)]]);
  store.featureLevel = 2;
  expect(textOf(store.freezeRaw())).toBe(textOf(store.freeze()));
});

test("a large store is converted in slices, while keys and directories change", async () => {
  const property = fc.property(fc.array(fc.tuple(fc.nat(3), fc.nat(2)), { maxLength: 6 }), (changes) => {
    const store = newStore(2);
    const value = "\udcff".repeat(8_000);
    for (let at = 0; at < 240; at++) store.set(`/1/${at % 4}/sub/${at}`, { ...FILE, value });
    store.featureLevel = 3;
    const expected = loaded(bytesOf(store.freezeRaw())).treeBytes;
    expect(store.treeBytes).toBeGreaterThan(expected);

    for (const [directory, kind] of changes) {
      if (kind === 0) store.reclaim();
      else store.set(`/1/${directory}/sub/${directory}`, { ...FILE, value });
      if (kind === 2) store.delete(`/1/${directory}`, { dir: true, recursive: true });
    }
    for (let slice = 0; slice < 8; slice++) store.reclaim();

    store.checkInvariants();
    expect(store.treeBytes).toBe(loaded(bytesOf(store.freezeRaw())).treeBytes);
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(15) });
});

test("writes during a snapshot do not change a long raw value in it", () => {
  const store = newStore(3);
  const write = (byte: number) =>
    apply(store, put("/a", "", { value: decoded(Buffer.alloc(700_000, byte)) }));
  write(0xfe);
  const expected = bytesOf(store.freezeRaw());
  const chunks: Uint8Array[] = [];

  for (const chunk of store.freezeRaw().slices()) {
    if (chunk !== null) chunks.push(chunk);
    write(0xff);
  }

  expect(Math.max(...chunks.map(({ length }) => length))).toBeLessThan(400_000);
  expect(Buffer.concat(chunks).equals(expected)).toBe(true);
});

const SNAPSHOT = bytesOf(
  run([
    ["upgrade", "", Buffer.of()],
    ["v3", "/a", Buffer.alloc(200, 0xff)],
    ["v3", "/a", Buffer.alloc(150, '\xfe"\n', "latin1")],
  ]).freezeRaw(),
);

test.each([
  ["no announcement", "kv3-raw", "kv3", "expected a string"],
  ["an unknown format", "kv3-raw", "kv3-zip", "expected a snapshot version"],
  ["a size beyond the end", "#150,", "#999999,", "unterminated raw value"],
  ["a negative size", "#150,", "#-150,", "invalid raw value"],
  ["too small a size", "#150,150:", "#127,127:", "invalid raw value"],
  ["more units than bytes", "#150,150:", "#150,151:", "invalid raw value"],
  ["a text that is smaller than the bytes", "#150,150:", "#150,98:", "invalid raw value"],
  ["no units", "#150,150:", "#150:", "expected a comma"],
  ["no colon", "#150,150:", "#150,150", "expected a colon"],
])("rejects a raw value with %s", (_name, from, to, message) => {
  expect(() => loaded(Buffer.from(SNAPSHOT.toString("latin1").replace(from, to), "latin1"))).toThrow(message);
});

test("rejects a root that is a file, whole or in chunks alike", async () => {
  const snapshot = Buffer.from(`{"Root":{"Path":"/","Children":null},"CurrentIndex":0${" ".repeat(200)}}`);

  expect(() => loaded(snapshot)).toThrow("expected the root to be a directory");
  await expect(loadedInChunks(snapshot, 50)).rejects.toThrow("expected the root to be a directory");
});

async function outcomeOf(load: () => Store | Promise<Store>): Promise<string> {
  try {
    return textOf((await load()).freezeRaw());
  } catch (error) {
    if (!(error instanceof StoreDataError)) throw error;
    return error.code;
  }
}

test("a corrupt snapshot loads or fails with a StoreDataError, whole or in chunks alike", async () => {
  const text = SNAPSHOT.toString("latin1");
  const nearValues = [...text.matchAll(/kv3-raw|#\d+,|,\d+:|.,"/gs)].map(({ index }) => index);
  const offset = fc.oneof(
    fc.nat(text.indexOf("null,null")),
    fc.tuple(fc.constantFrom(...nearValues), fc.nat(5)).map(([at, shift]) => at + shift),
  );
  const inserted = fc.constantFrom(
    "",
    "#",
    ":",
    "0",
    "9",
    "-",
    "99999999999999999",
    '"',
    "\xff",
    "}",
    "#128,128:",
  );
  const edits = fc.array(fc.tuple(offset, fc.constantFrom(0, 1, 1, 100, Infinity), inserted), {
    minLength: 1,
    maxLength: 3,
  });
  const property = fc.property(edits, fc.integer({ min: 1, max: 700 }), async (all, chunkBytes) => {
    let edited = text;
    for (const [at, count, insert] of all) edited = edited.slice(0, at) + insert + edited.slice(at + count);
    const bytes = Buffer.from(edited, "latin1");

    expect(await outcomeOf(() => loadedInChunks(bytes, chunkBytes))).toBe(
      await outcomeOf(() => loaded(bytes)),
    );
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(2_500) });
});
