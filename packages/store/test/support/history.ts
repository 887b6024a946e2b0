// Arbitrary writes of every kind, to keys and paths that are hard to map to each other.

import * as fc from "fast-check";
import { EtcdError } from "../../src/errors.ts";
import { ALL, apply, del, FILE, put } from "./flat.ts";
import type { KeyRange } from "../../src/flat/requests.ts";
import type { Store } from "../../src/store.ts";

export type Write = (store: Store) => unknown;

const LONG = `/d/${"é".repeat(200)}`;
export const TREE = { dir: true, recursive: true };
export const one = (key: string): KeyRange => ({ key, rangeEnd: "" });
export const below = (key: string): KeyRange => ({ key: `${key}/`, rangeEnd: `${key}0` });

/** No key is the directory of another, so the answers are exact. */
export const PLAIN_KEYS: readonly string[] = [
  "/a/b",
  "/a/c/d",
  "/a-b",
  "/a/_x",
  "/a/",
  "/d/\u{10000}",
  "/d/\uffff",
  "/d/\udcff",
  "a/b",
  "!",
];
const KEYS: readonly string[] = [...PLAIN_KEYS, "/a", "/a/c", "a", `${LONG}1`, `${LONG}2`];
export const RANGES: readonly KeyRange[] = [
  ALL,
  ...KEYS.map(one),
  ...["/a", "/a/c", "/d", "a"].map(below),
  { key: "/a/c", rangeEnd: "/d/\u{10000}" },
];
export const PATHS: readonly string[] = [
  "/a",
  "/a/b",
  "/a/c",
  "/a/c/d",
  "/a/_h",
  "/a/_h/x",
  "/a/~value",
  "/d",
  "/~relative",
  "/~relative/a/b",
].map((path) => `/1${path}`);

export function flatWrites(keys: readonly string[]): fc.Arbitrary<Write> {
  const some = fc.shuffledSubarray([...keys], { minLength: 1, maxLength: 3 });
  return fc.oneof(
    some.map(
      (all): Write =>
        (store) =>
          apply(store, ...all.map((key) => put(key, `${store.index}`))),
    ),
    some.map(
      (all): Write =>
        (store) =>
          apply(store, ...all.map((key, at) => (at === 1 ? put(key) : del(key)))),
    ),
    fc.constantFrom(...RANGES).map(
      (keyRange): Write =>
        (store) =>
          apply(store, del(keyRange.key, keyRange.rangeEnd)),
    ),
    fc.constantFrom("/1/a", "/1/a/c", "/1/d").map(
      (path): Write =>
        (store) =>
          store.delete(path, TREE),
    ),
  );
}

export const treeWrites: fc.Arbitrary<Write> = fc.constantFrom(...PATHS).chain((path) =>
  fc.constantFrom<Write>(
    (store) => store.set(path, { ...FILE, value: "v" }),
    (store) => store.set(path, { ...FILE, value: "", dir: true }),
    (store) => store.set(path, { ...FILE, value: "", dir: true, refresh: true }),
    (store) => store.update(path, { ...FILE, value: "" }),
    (store) => store.update(path, { ...FILE, value: "", refresh: true }),
    (store) => store.delete(path, TREE),
    (store) => times(18, (at) => store.set(`${path}/${at}`, { ...FILE, value: "v" })),
    (store) => {
      const write = { op: "set", value: "v", ttl: 0, lease: null, recursive: false, owner: null } as const;
      const writes = [{ ...write, path: "/1/a", op: "delete", recursive: true } as const, { ...write, path }];
      return store.transact({ checks: [], reads: [], writes, time: 0n });
    },
  ),
);

export const anyWrites: fc.Arbitrary<Write> = fc.oneof(flatWrites(KEYS), treeWrites);

export function times(count: number, write: (at: number) => unknown): void {
  for (let at = 0; at < count; at++) write(at);
}

/** Applies a write, which may fail. */
export function attempt(write: Write, store: Store): void {
  try {
    write(store);
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
  }
}
