// Revisions with very many events.

import { compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sortByComputedText } from "../sorted-runs.ts";
import type { Store } from "../store.ts";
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
} from "../../test/support/flat.ts";
import { SortOrder } from "./requests.ts";

const LEASE = "0000000000000001";
const STREAM = { recursive: true, stream: true, since: 0 };

function leased(count: number, keyOf = (n: number) => `/d/${(n * 7_919) % count}`): Store {
  const store = newStore();
  store.leases.grantFlat(LEASE, 60, null, 0);
  for (let n = 0; n < count; n++) apply(store, put(keyOf(n), "v", { lease: LEASE }));
  return store;
}

test.each([0, 4_096, 4_097, 9_000])("sorting %i texts in runs gives byte order", (length) => {
  const starts = ["a", "/", "\udcff", "😀", "\uffff"];
  const texts = Array.from({ length }, (_, n) => `${starts[n % 5]}${(n * 7_919) % length}`.padEnd(n % 600));
  expect(sortByComputedText(texts, String)).toEqual(texts.toSorted(compareText));
});

test("the end of a large lease deletes its keys in order, and pages of the previous revision stay exact", () => {
  const store = leased(
    9_000,
    (n) => `${["/d/", "d/", "/d-"][n % 3]}${(n * 7_919) % 9_000}${n % 5 ? "" : "/x"}`,
  );
  const revision = store.index;
  const keysOf = (fields: object) => read(store, { ...ALL, revision, ...fields }).kvs.map(({ key }) => key);
  const keys = keysOf({});
  store.leases.revoke(LEASE, null);
  expect(changesSince(store, revision).map(({ kv }) => kv.key)).toEqual(keys);
  for (const key of keys.slice(0, 50)) apply(store, put(key), del(key));
  for (const limit of [1, 100, 2_500]) {
    expect(keysOf({ limit })).toEqual(keys.slice(0, limit));
    expect(keysOf({ limit, sortOrder: SortOrder.DESCEND })).toEqual(keys.toReversed().slice(0, limit));
  }
  store.checkInvariants();
});

test("a read of a past revision has every key if the change log moves while it pauses within a revision", () => {
  const store = newStore();
  const others = Array.from({ length: 50 }, (_, n) => `/k/${n}`);
  const keys = [...Array.from({ length: 2_500 }, (_, n) => `/k/d/${n}`), ...others];
  for (const key of keys) apply(store, put(key, "old"));
  const request = { key: "/k/", rangeEnd: "/k0", revision: store.index };
  store.delete("/1/k/d", { dir: true, recursive: true });
  for (const key of others) apply(store, put(key, "new"));

  const { kvs } = read(store, request, () => {
    for (let n = 0; n < 10; n++) apply(store, put(`/other/${n}`));
  });

  expect(kvs.map(({ key, value }) => [key, value])).toEqual(keys.toSorted().map((key) => [key, "old"]));
});

test("the end of a lease deletes siblings in key order, whatever their names", async () => {
  const name = fc.string({
    unit: fc.constantFrom("a", "_", "~", ".", "-", "\udcff", "😀", "\uffff"),
    maxLength: 2,
  });
  const names = fc.uniqueArray(fc.oneof(name, fc.constant("~value")), { minLength: 2, maxLength: 4 });
  const property = fc.property(fc.constantFrom("/", "/d/", "d/", "/_d/", "/~d/"), names, (prefix, all) => {
    const store = leased(all.length, (n) => prefix + all[n]);
    const [revision, { kvs }] = [store.index, read(store, ALL)];
    store.leases.revoke(LEASE, null);
    expect(changesSince(store, revision).map(({ kv }) => kv.key)).toEqual(kvs.map(({ key }) => key));
    store.checkInvariants();
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test("readers share a large group and its events, until a snapshot replaces the store", () => {
  const store = leased(3_000);
  const [from, snapshot] = [store.index + 1, bytesOf(store.freeze())];
  store.leases.revoke(LEASE, null);
  const [group] = store.flat.groupsFrom(from);
  expect(store.flat.groupsFrom(from).next().value === group).toBe(true);
  expect(store.changes.from(from).next().value).toBe(store.changes.from(from).next().value);
  store.recover(snapshot);
  store.leases.revoke(LEASE, null);
  expect(store.flat.groupsFrom(from).next().value === group).toBe(false);
});

test("a burst far above the history's limit fails only the watchers that would queue it", () => {
  const store = leased(1_000, (n) => `/d/${n}${"x".repeat(n === 0 ? 0 : 10_000)}`);
  store.limitHistory(1_000_000);
  const [all, one, unqueued] = ["/1/d", "/1/d/0", "/1/d"].map((path) => store.watch(path, STREAM));
  let [eventCount, isWoken] = [0, false];
  unqueued!.onEvent = () => eventCount++;
  all!.onReady = () => (isWoken = true);
  store.leases.revoke(LEASE, null);
  expect([isWoken, all!.take(), all!.error?.errorCode]).toEqual([true, null, 401]);
  expect([one!.ended, one!.take()?.node.key, eventCount]).toEqual([false, "/1/d/0", 1_001]);
});

test("a watcher that keeps up survives any number of smaller bursts", () => {
  const store = newStore();
  store.limitHistory(1_000_000);
  const watcher = store.watch("/1", STREAM);
  const puts = Array.from({ length: 500 }, (_, n) => put(`/${n}${"x".repeat(10_000)}`));
  for (let round = 0; round < 4; round++) for (apply(store, ...puts); watcher.take() !== null;);
  expect(watcher.ended).toBe(false);
});

test("an emptied ~value below a directory that is removed whole keeps its path, and is subtracted once", () => {
  const store = leased(200, (n) => `/a/d/${n}`);
  store.set("/1/a/d/~value/~value", { ...FILE, value: "v" });
  const { index } = store;
  apply(store, del("/a/d", "/a/e"));
  expect([...store.changes.from(index + 1)].map(({ node }) => node.key)).toContain("/1/a/d/~value");
  store.checkInvariants();
});
