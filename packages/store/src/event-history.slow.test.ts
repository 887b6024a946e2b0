// The part of the event history that a member's snapshot keeps.

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { apply, bytesOf, changesSince, del, FILE, newStore, put, read } from "../test/support/flat.ts";
import type { Store } from "./store.ts";

function rewritten(level: number, count: number, valueBytes: number): Store {
  const store = newStore(level);
  store.changes.favorSmallEvents();
  const value = "v".repeat(valueBytes);
  for (let at = 0; at < count; at++) store.set("/1/a", { ...FILE, value });
  return store;
}

function loaded(snapshot: Uint8Array): Store {
  const store = newStore(2);
  store.changes.favorSmallEvents();
  store.recover(snapshot);
  return store;
}

const eventCountOf = ({ changes }: Store): number => [...changes.from(1)].length;

test.each([0, 1, 2])("a snapshot at level %i has all events", (level) => {
  expect(eventCountOf(loaded(bytesOf(rewritten(level, 10, 10_000).freezeWithLog(1))))).toBe(10);
});

// Release 1.5.0 wrote this snapshot. Its history starts after /gone was deleted, and ends with the removal of /d.
test("a snapshot of level 2 restores its tombstones and its removed directories", () => {
  const store = loaded(readFileSync(new URL("../test/support/level-2.snapshot", import.meta.url)));

  expect(read(store, { key: "/quiet", rangeEnd: "", revision: 2 }).kvs).toHaveLength(1);
  expect(() => read(store, { key: "/gone", rangeEnd: "", revision: 2 })).toThrow("compacted");
  expect(changesSince(store, 7).map(({ kv }) => kv.key)).toEqual(["/d/a", "/d/e/b"]);
});

test("a snapshot of level 2 without tombstones reports the revisions before its history as compacted", () => {
  const store = rewritten(2, 0, 0);
  const { revision } = apply(store, put("/gone")).header;
  apply(store, del("/gone"));
  for (let at = 0; at < 1_100; at++) apply(store, put("/busy"));

  const copy = loaded(bytesOf(store.freezeWithLog()));

  expect(() => read(copy, { key: "/gone", rangeEnd: "", revision })).toThrow("compacted");
});
