// Tests that recover accepts other writers' snapshots and that invalid input leaves the store unchanged.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import { StoreDataError } from "./errors.ts";
import { MAX_PATH_DEPTH } from "./path.ts";
import { Store } from "./store.ts";

const NOW = 1_700_000_000_000_000_000n;

function filledStore(): Store {
  const store = new Store({ namespaces: ["/1"], now: () => NOW });
  store.set("/1/a", { dir: false, value: "é\n", expiration: NOW + 1n, refresh: false });
  store.set("/1/d/b", { dir: false, value: "", expiration: null, refresh: false });
  return store;
}

function encode(store: Store): string {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null)).toString();
}

const SNAPSHOT = encode(filledStore());

function recovered(text: string): Store {
  const store = new Store({ namespaces: ["/1"], now: () => NOW });
  store.recover(Buffer.from(text));
  return store;
}

test("a recovered store has the same content, TTLs and index", () => {
  const store = recovered(SNAPSHOT);

  expect(encode(store)).toBe(SNAPSHOT);
  store.deleteExpired(NOW + 1n);
  expect(store.index).toBe(3);
});

test.each<readonly [name: string, from: string | RegExp, to: string]>([
  ["white space between tokens", /([:,])(?=["{[])/g, "$1 \n\t"],
  [
    "members it does not know",
    '{"Path":"/1/a",',
    '{"ACL":"","X":[1e5,{"y":[true,false,null,"\\""]}],"Path":"/1/a",',
  ],
  ["escapes of other writers", '"é\\n"', '"\\u00e9\\u000A"'],
  ["an instant in another zone", "2023-11-14T22:13:20.000000001Z", "2023-11-15T00:13:20.000000001+02:00"],
  ["members in another order", '"CreatedIndex":1,"ModifiedIndex":1', '"ModifiedIndex":1,"CreatedIndex":1'],
])("accepts %s", (_name, from, to) => {
  const other = SNAPSHOT.replace(from, to);

  expect(other).not.toBe(SNAPSHOT);
  expect(encode(recovered(other))).toBe(SNAPSHOT);
});

test("reads an underflowed watcher count as 0", () => {
  const store = recovered(SNAPSHOT.replace('"watchers":0', '"watchers":18446744073709551615'));

  expect(encode(store)).toBe(SNAPSHOT);
});

// etcd 2.3.0 to 2.3.5 left such gaps after TTL refreshes.
test("accepts a history with gaps and replays its events", () => {
  const text = SNAPSHOT.replace('"modifiedIndex":2', '"modifiedIndex":4')
    .replace('"LastIndex":2', '"LastIndex":4')
    .replace('"CurrentIndex":2', '"CurrentIndex":5');

  const store = recovered(text);

  expect(encode(store)).toBe(text);
  const watcher = store.watch("/1", { recursive: true, stream: true, since: 2 });
  const write = { dir: false, value: "new", expiration: null, refresh: false };
  store.set("/1/a", write);
  expect([watcher.take(), watcher.take(), watcher.take()].map((event) => event?.node.modifiedIndex)).toEqual([
    4,
    6,
    undefined,
  ]);

  // Evict the first event, so that the history starts with a gap.
  while (store.index < 1_004) store.set("/1/a", write);
  expect(encode(recovered(encode(store)))).toBe(encode(store));
});

test("detects a special character at any offset in a string", () => {
  const texts = Array.from({ length: 12 }, (_, at) => ["x".repeat(at), "y".repeat(11 - at)] as const);
  for (const [before, after] of texts) {
    for (const special of ['"', "\\", "\u001f", "\u007f", "é", "\u{1f600}"]) {
      const store = filledStore();
      const value = `${before}${special}${after}`;
      store.set("/1/a", { dir: false, value, expiration: null, refresh: false });
      expect(recovered(encode(store)).peek("/1/a")).toBe(value);
    }
    const withControl = SNAPSHOT.replace('"é\\n"', `"${before}\u001f${after}"`);
    expect(withControl).not.toBe(SNAPSHOT);
    expect(() => recovered(withControl)).toThrow("control character");
  }
});

test("reads invalid UTF-8 and lone surrogates other than stray bytes as U+FFFD", () => {
  const data = Buffer.from(SNAPSHOT.replaceAll('"é\\n"', '"\\ud800XYZ"'));
  data.fill(0xff, data.indexOf("XYZ"), data.indexOf("XYZ") + 1);
  const store = new Store({ now: () => NOW });

  store.recover(data);

  expect(store.get("/1/a", { recursive: false, sorted: false }).node.value).toBe("\ufffd\ufffdYZ");
});

test("keeps one of several names that etcd collapsed to the same string", () => {
  const store = new Store({ namespaces: ["/1"], now: () => NOW });
  for (const byte of ["\udc80", "\udcff"])
    store.set(`/1/${byte}/b`, { dir: false, value: byte.repeat(3), expiration: NOW + 1n, refresh: false });

  const read = recovered(encode(store).replaceAll(/\\udc(?:80|ff)/g, "\\ufffd"));

  read.checkInvariants();
  expect(read.fileCount).toBe(1);
});

test("a recovered store applies writes with invalid UTF-8 identically", () => {
  const running = new Store({ namespaces: ["/1"], now: () => NOW });
  // "Müller" and "é" in Latin-1.
  const [key, value] = ["/1/M\udcfcller", "\udce9"];
  const file = { expiration: null, refresh: false };
  running.set(key, { ...file, dir: false, value });
  const restarted = recovered(encode(running));

  for (const store of [running, restarted]) {
    store.compareAndSwap(key, { ...file, prevValue: value, prevIndex: 0, value: "e" });
    store.delete(key, { dir: false, recursive: false });
  }

  expect(encode(restarted)).toBe(encode(running));
});

const DEEP = '{"X":'.repeat(5_000);

test.each<readonly [name: string, code: string, text: string]>([
  ["nothing", "E_SYNTAX", ""],
  ["no JSON", "E_SYNTAX", "hello"],
  ["trailing text", "E_SYNTAX", `${SNAPSHOT}x`],
  ["an array", "E_SYNTAX", "[]"],
  ["an empty object", "E_SHAPE", "{}"],
  ["children twice", "E_SHAPE", '{"Root":{"Children":{},"Children":{}}}'],
  ["no history", "E_SHAPE", '{"Root":{"Children":{}},"CurrentIndex":1}'],
  [
    "a file as root",
    "E_SHAPE",
    SNAPSHOT.replace(/^\{"Root":.*?"Children":\{/, '{"Root":{"Children":null,"X":{'),
  ],
  ["a fraction as index", "E_SYNTAX", SNAPSHOT.replace('"CurrentIndex":2', '"CurrentIndex":2.5')],
  ["an index above 2^53", "E_SHAPE", SNAPSHOT.replace('"CurrentIndex":2', '"CurrentIndex":9007199254740993')],
  ["an unknown action", "E_SHAPE", SNAPSHOT.replace('"action":"set"', '"action":"sat"')],
  [
    "a history that goes beyond the index",
    "E_SHAPE",
    SNAPSHOT.replace('"CurrentIndex":2', '"CurrentIndex":1'),
  ],
  ["a history out of order", "E_SHAPE", SNAPSHOT.replace('"modifiedIndex":2', '"modifiedIndex":1')],
  ["a history with a hole", "E_SHAPE", SNAPSHOT.replace('"Size":2', '"Size":3')],
  ["a bad instant", "E_SHAPE", SNAPSHOT.replace("2023-11-14T22", "2023-11-14 22")],
  ["a slash in a name", "E_SHAPE", SNAPSHOT.replace('"a":{', '"a/b":{')],
  [
    "a comma before the first member",
    "E_SYNTAX",
    SNAPSHOT.replace(/"b":\{.*?"Children"/, '"b":{,"Children"'),
  ],
  ["a bad escape", "E_SYNTAX", SNAPSHOT.replace("\\n", "\\q")],
  ["bottomless nesting", "E_DEPTH", `{"ACL":${DEEP}`],
])("rejects %s with %s and leaves the store unchanged", (_name, code, text) => {
  const store = filledStore();

  try {
    store.recover(Buffer.from(text));
    expect.unreachable("garbage was accepted");
  } catch (error) {
    expect(error).toBeInstanceOf(StoreDataError);
    expect(error).toMatchObject({ code });
  }
  expect(encode(store)).toBe(SNAPSHOT);
});

test("throws only StoreDataError for a truncated or corrupt snapshot", async () => {
  const bytes = Buffer.from(SNAPSHOT.replace(/(null,)+null/, "null,null,null"));
  await fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.nat(255), fc.boolean(), (at, byte, isCut) => {
      const corrupt = Buffer.from(isCut ? bytes.subarray(0, at) : bytes);
      if (!isCut) corrupt.fill(byte, at, at + 1);
      try {
        new Store({ now: () => NOW }).recover(corrupt);
      } catch (error) {
        expect(error).toBeInstanceOf(StoreDataError);
      }
    }),
    { numRuns: sampled(500) },
  );
});

test("round-trips a path deeper than MAX_PATH_DEPTH", () => {
  const store = new Store({ now: () => NOW });
  const path = "/d".repeat(3 * MAX_PATH_DEPTH);
  store.set(path, { dir: false, value: "v", expiration: NOW, refresh: false });

  const other = recovered(encode(store));

  expect(other.get(path, { recursive: false, sorted: false }).node.value).toBe("v");
  expect(other.get("/", { recursive: true, sorted: true }).node.dir).toBe(true);
  other.delete("/d", { dir: true, recursive: true });
  other.checkInvariants();
});

test("reads a large snapshot in slices and applies it atomically", async () => {
  const store = new Store({ now: () => 0n });
  for (let i = 0; i < 5_000; i++)
    store.set(`/dir/${i}`, { dir: false, value: `${i}`, expiration: null, refresh: false });
  const data = Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
  const other = new Store({ now: () => 0n });
  const seen = new Set<number>();

  await other.recoverInSlices(data, {
    pause: () => {
      seen.add(other.index);
      return Promise.resolve();
    },
  });

  expect([...seen]).toEqual([0]);
  expect(other.index).toBe(5_000);
  expect(Buffer.concat([...other.freeze().slices()].filter((chunk) => chunk !== null)).equals(data)).toBe(
    true,
  );
  const broken = data.subarray(0, data.length - 1);
  await expect(other.recoverInSlices(broken, { pause: () => Promise.resolve() })).rejects.toThrow(
    StoreDataError,
  );
  expect(other.index).toBe(5_000);
});

async function* inChunks(bytes: Uint8Array, sizes: readonly number[]): AsyncGenerator<Uint8Array> {
  const reused = new Uint8Array(Math.max(...sizes)); // reused, so the reader must copy it
  for (let start = 0, i = 0; start < bytes.length; i++) {
    const chunk = reused.subarray(0, Math.min(sizes[i % sizes.length]!, bytes.length - start));
    chunk.set(bytes.subarray(start, start + chunk.length));
    start += chunk.length;
    yield chunk;
  }
}

test("accepts input split at any offset", async () => {
  const store = filledStore();
  for (let i = 0; i < 40; i++)
    store.set(`/1/é${i}/"b"`, {
      dir: i % 7 === 0,
      value: "\\ü\n".repeat(i * i),
      expiration: null,
      refresh: false,
    });
  const data = Buffer.from(encode(store));
  const options = { pause: () => Promise.resolve() };
  const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 9 }), fc.integer({ min: 1, max: 5_000 })), {
    minLength: 1,
    maxLength: 20,
  });

  await fc.assert(
    fc.property(sizes, fc.nat(data.length - 1), async (chunkSizes, cut) => {
      const other = new Store({ namespaces: ["/1"], now: () => NOW });
      await expect(
        other.recoverInSlices(inChunks(data.subarray(0, cut), chunkSizes), options),
      ).rejects.toThrow(StoreDataError);
      expect(other.index).toBe(0);
      await other.recoverInSlices(inChunks(data, chunkSizes), options);
      other.checkInvariants();
      expect(encode(other)).toBe(data.toString());
    }),
    { numRuns: sampled(30) },
  );
});

test("leaves the store unchanged if the source fails", async () => {
  const store = filledStore();
  const failing = async function* (): AsyncGenerator<Uint8Array> {
    yield Buffer.from(SNAPSHOT.slice(0, 100));
    await Promise.reject(new Error("the disk is gone"));
  };

  await expect(store.recoverInSlices(failing(), { pause: () => Promise.resolve() })).rejects.toThrow(
    "the disk is gone",
  );

  expect(encode(store)).toBe(SNAPSHOT);
});

test("accepts node fields that are reordered, padded with whitespace or missing", () => {
  const [before, after] = [
    '{"Root":{"Path":"/","Children":{"a":{',
    `}}},
    "WatcherHub":{"EventHistory":{"Queue":{"Events":[null],"Size":0,"Front":0,"Back":0},"StartIndex":0,"LastIndex":0}},
    "CurrentIndex":9}`,
  ];
  const all = ['"Path":"/a"', '"CreatedIndex":3', '"ModifiedIndex":4', '"Value":"v"', '"Children":null'];
  const variants = [
    all,
    all.toReversed(),
    all.slice(1),
    all.map((field) => ` ${field.replace(":", " : ")} `),
  ];
  for (const fields of variants) {
    const store = new Store({ now: () => 0n });
    store.recover(Buffer.from(before + fields.join(",") + after));
    expect(store.get("/a", { recursive: false, sorted: false }).node).toMatchObject({
      value: "v",
      createdIndex: 3,
      modifiedIndex: 4,
    });
  }
});
