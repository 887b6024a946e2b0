// The part of the event history that a member's snapshot keeps.

import { expect, test } from "vitest";
import { SNAPSHOT_HISTORY_BYTES } from "./event-history.ts";
import { apply, bytesOf, del, FILE, newStore, put, read } from "../test/support/flat.ts";
import type { FrozenStore } from "./snapshot-writer.ts";
import type { Store } from "./store.ts";

const MB = 1_000_000;

function rewritten(level: number, count: number, valueBytes: number): Store {
  const store = newStore(level);
  store.changes.favorSmallEvents();
  const value = "v".repeat(valueBytes);
  for (let at = 0; at < count; at++) store.set("/1/a", { ...FILE, value });
  return store;
}

function loaded(frozen: FrozenStore): Store {
  const store = newStore(2);
  store.changes.favorSmallEvents();
  store.recover(bytesOf(frozen));
  return store;
}

const eventCountOf = ({ changes }: Store): number => [...changes.from(1)].length;

test("a snapshot of large values has the newest events that fit, and the store keeps all", () => {
  const store = rewritten(2, 24, MB);

  const copy = loaded(store.freezeWithLog());

  expect(eventCountOf(copy)).toBe(Math.floor(SNAPSHOT_HISTORY_BYTES / (2 * MB)));
  expect([copy.index, copy.changes.startIndex]).toEqual([24, 25 - eventCountOf(copy)]);
  expect(eventCountOf(store)).toBe(24);
});

test("values of 4,000 bytes keep their 1,000 events", () => {
  expect(eventCountOf(loaded(rewritten(2, 1_100, 4_000).freezeWithLog()))).toBe(1_000);
});

test.each([0, 1])("a snapshot at level %i has all events", (level) => {
  expect(eventCountOf(loaded(rewritten(level, 10, 10_000).freezeWithLog(1)))).toBe(10);
});

test("after the load of a shortened history, only the keys that have lost a change are compacted", () => {
  const store = rewritten(2, 0, 0);
  const { revision } = apply(store, put("/quiet"), put("/gone/a"), put("/gone/b")).header;
  apply(store, del("/gone/", "/gone0"));
  for (const value of "xyz") apply(store, put("/busy", value.repeat(10_000)));

  const frozen = store.freezeWithLog(25_000);
  const text = Buffer.from(bytesOf(store.freezeWithLog(25_000))).toString();
  const copy = loaded(frozen);

  expect(text).not.toContain("RemovedDirectories");
  expect(read(copy, { key: "/quiet", rangeEnd: "", revision })).toEqual(
    read(store, { key: "/quiet", rangeEnd: "", revision }),
  );
  expect(() => read(copy, { key: "/gone/a", rangeEnd: "", revision })).toThrow("compacted");
});
