import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { bytesToText, textToBytes } from "@kv/shared/byte-strings";
import { describe, expect, test } from "vitest";
import { Listing } from "./listing.ts";
import { Store } from "./store.ts";

const KIB = 1024;

function newStore(): Store {
  return new Store({ namespaces: ["/1"], now: () => 0n });
}

function set(store: Store, path: string, value: string): void {
  store.set(path, { dir: false, value, expiration: null, refresh: false });
}

function snapshotOf(store: Store): Buffer {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
}

/** Returns the bytes in heap pages and in live objects after a full GC. Both include external memory. */
function measureMemory(): { pages: number; objects: number } {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  collect();
  collect();
  const spaces = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith("new_"));
  const { external } = process.memoryUsage();
  return {
    pages: spaces.reduce((sum, space) => sum + space.space_size, external),
    objects: spaces.reduce((sum, space) => sum + space.space_used_size, external),
  };
}

describe("treeBytes", () => {
  test.each([
    [64, "x", 40_000],
    [90_000, "x", 150],
    [45_000, "€", 150],
    [1_100_000, "x", 15],
  ])("covers the measured memory of values of %i times %s", (length, character, count) => {
    const store = newStore();
    const before = measureMemory();

    for (let n = 0; n < count; n++)
      set(store, `/1/dir/${n}`, bytesToText(textToBytes(String(n).padEnd(length, character))));

    // Large values waste part of each page. Small ones fill gaps that earlier tests left, and add few pages.
    const after = measureMemory();
    const ratio = store.treeBytes / Math.max(after.pages - before.pages, after.objects - before.objects);
    expect(ratio).toBeGreaterThan(0.85);
    expect(ratio).toBeLessThan(2.5);
  });

  test("is the same after loading a snapshot, and returns to its start when all keys are deleted", () => {
    const store = newStore();
    const emptyBytes = store.treeBytes;
    for (let n = 0; n < 12_000; n++) set(store, `/1/a/${n % 7}/${n}`, "é€".repeat(n % 100));
    const loaded = newStore();
    loaded.recover(snapshotOf(store));
    expect(loaded.treeBytes).toBe(store.treeBytes);

    store.delete("/1/a", { dir: true, recursive: true });
    store.reclaim();

    expect(store.treeBytes).toBe(emptyBytes);
  });

  test("covers the paths that a snapshot repeats for the children of a long directory", () => {
    const store = newStore();
    store.limitHistory(0);
    for (let n = 0; n < 100; n++) set(store, `/1/${"d".repeat(10_000)}/${n}`, "");

    expect(store.treeBytes + store.historyBytes).toBeGreaterThan(0.95 * snapshotOf(store).length);
  });
});

const watchFrom = (store: Store, since: number): unknown =>
  store.watch("/1/key", { recursive: false, stream: false, since });

const write = (store: Store, from: number): void => {
  for (let n = from; n < from + 600; n++) {
    set(store, `/1/dir/${n}`, "x".repeat((n * 37) % 3_000));
    if (n % 100 === 99) store.delete("/1/dir", { dir: true, recursive: true });
  }
};

describe("limitHistory", () => {
  test("evicts the oldest events, and a watch that needs them gets error 401", () => {
    const store = newStore();
    store.limitHistory(100 * KIB);

    for (let n = 0; n < 50; n++) set(store, "/1/key", String(n).padEnd(10_000, "x"));

    expect(store.historyBytes).toBeLessThanOrEqual(100 * KIB);
    expect(() => watchFrom(store, 46)).toThrow(expect.objectContaining({ errorCode: 401 }));
    expect(() => watchFrom(store, 47)).not.toThrow();
  });

  test("keeps the newest event even if it exceeds the limit", () => {
    const store = newStore();
    store.limitHistory(1);

    set(store, "/1/key", "a");
    set(store, "/1/key", "b");

    expect(() => watchFrom(store, 2)).not.toThrow();
  });

  test("keeps the same events whether the limit was set early, late, or before loading a snapshot", () => {
    const [early, late, loaded] = [newStore(), newStore(), newStore()];
    early.limitHistory(64 * KIB);
    loaded.limitHistory(64 * KIB);
    write(early, 0);
    write(late, 0);
    loaded.recover(snapshotOf(late));
    expect(snapshotOf(loaded).equals(snapshotOf(early))).toBe(true);

    for (const store of [early, late, loaded]) write(store, 600);
    late.limitHistory(64 * KIB);

    expect(snapshotOf(late).equals(snapshotOf(early))).toBe(true);
    expect(snapshotOf(loaded).equals(snapshotOf(early))).toBe(true);
  });

  test("bounds the paths that are remembered of removed directories", () => {
    const store = newStore();
    for (let dir = 0; dir < 20; dir++) for (let n = 0; n < 200; n++) set(store, `/1/${dir}/${n}`, "");
    store.limitHistory(100 * KIB);

    for (let dir = 0; dir < 20; dir++) store.delete(`/1/${dir}`, { dir: true, recursive: true });

    expect(store.historyBytes).toBeGreaterThan(100 * KIB);
    expect(store.historyBytes).toBeLessThanOrEqual(125 * KIB);
  });
});

test("a snapshot encodes a long value in small chunks", () => {
  const store = newStore();
  const value = "<😀\udcff".repeat(100_000);
  set(store, "/1/key", value);

  const chunks = [...store.freeze().slices()].filter((chunk) => chunk !== null);

  expect(Math.max(...chunks.map((chunk) => chunk.length))).toBeLessThan(700 * KIB);
  const loaded = newStore();
  loaded.recover(Buffer.concat(chunks));
  expect(loaded.peek("/1/key") === value).toBe(true);
});

test("a directory whose few children have long paths is listed in slices", () => {
  const store = newStore();
  for (let n = 0; n < 10; n++) set(store, `/1/${"d".repeat(100_000)}/${n}`, "");

  expect(store.read("/1", { recursive: true, sorted: false })).toBeInstanceOf(Listing);
});
