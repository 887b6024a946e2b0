// Tests extreme key sizes. Every member must be able to apply any entry that one member has accepted.

import { beforeEach, expect, test } from "vitest";
import { Store } from "./store.ts";

const NOW = 1_700_000_000_000_000_000n;
const file = (value = "", expiration: bigint | null = null) => ({
  dir: false,
  value,
  expiration,
  refresh: false,
});

let store: Store;
beforeEach(() => {
  store = new Store({ namespaces: ["/1"], now: () => NOW });
});

test("supports a name of a million characters", () => {
  const name = "é".repeat(1_000_000);

  store.set(`/1/${name}`, file("v"));

  expect(store.names("/1")).toEqual([name]);
  expect(store.delete(`/1/${name}`, { dir: false, recursive: false }).prevNode?.value).toBe("v");
});

test("writes, expires and deletes a path of 100,000 levels", () => {
  const path = `/1${"/a".repeat(100_000)}`;
  store.set(path, file("v", NOW));
  store.set(`${path}b`, file());
  const seen = store.watch(path, { recursive: false, stream: true, since: 0 });

  store.deleteExpired(NOW);
  expect(store.index).toBe(3);
  store.delete("/1/a", { dir: true, recursive: true });

  expect(seen.take()?.action).toBe("expire");
  expect(store.names("/1")).toEqual([]);
  store.checkInvariants();
});

test("deleting a huge directory notifies only watchers of paths that existed", () => {
  for (let i = 0; i < 10_001; i++) store.set(`/1/d/${i}/f`, file());
  const watch = (path: string) => store.watch(path, { recursive: false, stream: true, since: 0 });
  const [there, inside, never, beside] = ["/1/d/7", "/1/d/7/f", "/1/d/x", "/1/dd"].map(watch);

  store.delete("/1/d", { dir: true, recursive: true });

  expect([there, inside, never, beside].map((watcher) => watcher?.take()?.action)).toEqual([
    "delete",
    "delete",
    undefined,
    undefined,
  ]);
});

test("recovering a snapshot notifies 200,000 watchers of one key", () => {
  const other = new Store({ now: () => NOW });
  other.set("/1/a", file());
  const snapshot = Buffer.concat([...other.freeze().slices()].filter((chunk) => chunk !== null));
  const watchers = Array.from({ length: 200_000 }, () =>
    store.watch("/1/a", { recursive: false, stream: true, since: 0 }),
  );

  store.recover(snapshot);

  expect(watchers.every((watcher) => watcher.take()?.action === "set")).toBe(true);
});
