import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { groupAt } from "./event-group.ts";

test("finds the group of an index only while the change log has it", () => {
  const store = new Store({ now: () => 0n });
  for (let write = 0; write < 1_100; write++)
    store.set("/a", { dir: false, value: "v", expiration: null, refresh: false });

  expect(groupAt(store.changes, 1_050)).toEqual({ from: 1_050, through: 1_050, size: 1 });
  expect([groupAt(store.changes, 50), groupAt(store.changes, 1_101)]).toEqual([null, null]);
});

test.each([
  ["an apply of one step", "", 2],
  ["one step of a longer apply", "start", 3],
])("counts the keys of %s", (_name, version, size) => {
  const store = new Store({ now: () => 0n });
  const write = { op: "set", value: version, ttl: 0, lease: null, recursive: false, owner: null } as const;
  const writes = ["/d/a", "/d/b", "/d/_apply"].map((path) => ({ ...write, path }));
  store.transact({ checks: [], reads: [], writes, time: 0n });

  expect(groupAt(store.changes, 2)).toEqual({ from: 1, through: 3, size });
});

test("does not count the directory that a v3 delete empties", () => {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  store.featureLevel = 3;
  store.set("/1/d/a", { dir: false, value: "v", expiration: null, refresh: false });
  const success = [{ requestDeleteRange: { key: "/d/a", rangeEnd: "", prevKv: false } }];
  store.flat.apply({ compare: [], success, failure: [] }, { mayAttach: () => true, wantsResults: false });

  expect(groupAt(store.changes, 2)).toEqual({ from: 2, through: 3, size: 1, emptied: [3] });
});
