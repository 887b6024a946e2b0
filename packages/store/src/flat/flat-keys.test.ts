import { describe, expect, test } from "vitest";
import type { Store } from "../store.ts";
import {
  ALL,
  apply,
  bytesOf,
  changesSince,
  del,
  FILE,
  newStore,
  pathsOf,
  put,
  range,
  read,
  textOf,
  run,
  txn,
} from "../../test/support/flat.ts";
import { boundsTouchedBy } from "./key-changes.ts";
import { SortOrder, SortTarget } from "./requests.ts";

const LEASE = "0000000000000001";
const OPEN = { mayAttach: () => true, wantsResults: true };

const at = (revision: number) => range({ ...ALL, revision });
const numbered = (count: number, prefix: string) =>
  Array.from({ length: count }, (_, i) => prefix + String(i).padStart(6, "0"));
const actionsSince = (store: Store, index: number) =>
  [...store.changes.from(index + 1)].map(
    ({ action, node, groupThrough }) => `${action} ${node.key} ${groupThrough}`,
  );

describe("a file that gets children", () => {
  test("moves to ~value with its revisions, TTL and lease, in the group of the put", () => {
    const store = newStore();
    store.leases.grantFlat(LEASE, 10, null, 0);
    store.set("/1/t", { ...FILE, value: "ttl", expiration: 2n ** 62n });
    apply(store, put("/a", "1"));
    apply(store, put("/a", "2", { lease: LEASE }));
    const before = [store.flat.get("/a"), store.flat.get("/t")];

    apply(store, put("/a/b"));
    apply(store, put("/t/b"));

    expect(actionsSince(store, 3).slice(0, 3)).toEqual([
      "delete /1/a 6",
      "create /1/a/~value 6",
      "set /1/a/b 6",
    ]);
    expect(changesSince(store, 3).map(({ kv }) => kv.key)).toEqual(["/a/b", "/t/b"]);
    expect([store.flat.get("/a"), store.flat.get("/t")]).toEqual(before);
    expect(store.leases.keysOf(LEASE)).toEqual(["/1/a/~value"]);
    store.deleteExpired(2n ** 62n);
    expect(store.flat.get("/t")).toBeNull();
  });

  test("is an update if a transaction moves it back", () => {
    const store = newStore();
    apply(store, put("/a", "1"));
    apply(store, put("/a/b"));
    const write = { path: "/1/a", value: "1", ttl: 0, lease: null, owner: null, recursive: true };

    store.transact({
      checks: [],
      reads: [],
      writes: [
        { ...write, op: "delete" },
        { ...write, op: "set", value: "2" },
      ],
      time: 0n,
    });

    expect(changesSince(store, 4)).toMatchObject([
      { isDelete: true, kv: { key: "/a/b" } },
      {
        isDelete: false,
        kv: { key: "/a", createRevision: 1, modRevision: 6, version: 2 },
        prevKv: { version: 1 },
      },
    ]);
  });

  test("has no event if only its path changes, and a check shows that it is alone", () => {
    const store = newStore();
    apply(store, put("/a", "1"));
    apply(store, put("/a/b"));
    const check = { path: "/1/a", exists: null, value: "1", modifiedIndex: null, createdIndex: null };
    const write = { path: "/1/a", value: "1", ttl: 0, lease: null, owner: null, recursive: true };
    const writes = [
      { ...write, op: "delete" },
      { ...write, op: "set" },
    ] as const;
    const moveBack = () => store.transact({ checks: [check], reads: [], writes, time: 0n }).failure;

    expect(moveBack()).toMatchObject({ part: "check" });
    const { revision } = apply(store, del("/a/b")).header;
    expect(moveBack()).toBeNull();

    expect([pathsOf(store), changesSince(store, revision)]).toEqual([["/a"], []]);
    expect(store.flat.get("/a")).toMatchObject({ createRevision: 1, modRevision: 1, version: 1 });
  });

  test("stays if it is within the kept depth of the put", () => {
    const store = newStore();
    apply(store, put("/a/b"));

    expect(store.flat.apply(txn(put("/x"), put("/a/b/c", "v", { keptDepth: 2 })), OPEN)).toBe("move-denied");
    expect(pathsOf(store)).toEqual(["/a/", "/a/b"]);
    expect(apply(store, put("/a/b/c", "v", { keptDepth: 1 })).succeeded).toBe(true);
  });
});

describe("a delete", () => {
  test.each([
    [0, []],
    [1, ["/a/"]],
    [2, ["/a/", "/a/b/"]],
  ])("removes the directories that it empties below a keptDepth of %i", (keptDepth, left) => {
    for (const count of [1, 200]) {
      const store = newStore();
      apply(store, ...numbered(count, "/a/b/").map((key) => put(key)));

      apply(store, del("/a/b/", "/a/b0", { keptDepth }));

      expect(pathsOf(store)).toEqual(left);
    }
  });

  test.each([
    ["a hidden file", "/1/a/_hidden"],
    ["the directory's own value", "/1/a/~value"],
  ])("of a large directory keeps %s", (_, path) => {
    const store = newStore();
    store.set(path, { ...FILE, value: "" });
    apply(store, ...numbered(200, "/a/").map((key) => put(key)));

    expect(apply(store, del("/a/", "/a0")).responses[0]!.responseDeleteRange!.deleted).toBe(200);
    expect(pathsOf(store)).toEqual(["/a/", path.slice(2)]);
  });

  test.each([
    [128, 129],
    [129, 1],
  ])("of a directory with %i keys takes %i indexes", (count, indexes) => {
    const store = newStore();
    apply(store, ...numbered(count, "/a/").map((key) => put(key)));

    apply(store, del("/a/", "/a0"));

    expect(store.index - count).toBe(indexes);
  });
});

test("removes the directories that a lease leaves empty by one event", () => {
  const store = newStore();
  store.leases.grantFlat(LEASE, 1, null, 0);
  apply(
    store,
    put("/a/kept"),
    ...["/a/b/1/x", "/a/b/2/x", "/a/b/y", "/a/c/x"].map((key) => put(key, "v", { lease: LEASE })),
  );

  store.leases.revoke(LEASE, null);

  expect(actionsSince(store, 9)).toEqual(["delete /1/a/b 11", "delete /1/a/c 11"]);
  expect(pathsOf(store)).toEqual(["/a/", "/a/kept"]);
});

test("ends a lease with any number of keys as one revision, in key order", () => {
  const store = newStore();
  store.leases.grantFlat(LEASE, 1, null, 1);
  store.leases.renew(LEASE, null);
  const keys = ["/l/_z", ...numbered(600, "/l/d/"), "/l/e"];
  apply(store, ...keys.toReversed().map((key) => put(key, "v", { lease: LEASE })));
  const copy = newStore();
  copy.recover(bytesOf(store.freeze()));

  copy.leases.advanceClock(1_000);
  copy.leases.advanceClock(1_000);

  expect(changesSince(copy, store.index).map(({ kv }) => [kv.key, kv.modRevision])).toEqual(
    keys.map((key) => [key, copy.index]),
  );
  expect(pathsOf(copy)).toEqual(["/l/"]);
});

test("counts a refresh that detaches a lease as a write, so that past reads still show the lease", () => {
  const store = newStore();
  store.leases.grantFlat(LEASE, 10, null, 0);
  apply(store, put("/a", "v", { lease: LEASE }));

  const events = [1, 2].map(() => store.update("/1/a", { value: "", expiration: 2n ** 61n, refresh: true }));

  expect(events.map((event) => boundsTouchedBy(event).length)).toEqual([1, 0]);
  expect(changesSince(store, 1)).toMatchObject([
    { kv: { value: "v", modRevision: 2, version: 2, lease: null }, prevKv: { lease: LEASE } },
  ]);
  expect(read(store, { key: "/a", rangeEnd: "", revision: 1 }).kvs).toMatchObject([{ lease: LEASE }]);
});

test("keeps the revisions of a leased key when a restore gives it a TTL", () => {
  const store = newStore();
  store.leases.grantFlat(LEASE, 9_000_000_000, null, 0);
  apply(store, put("/a"));
  apply(store, put("/a", "v", { lease: LEASE }), put("/b"));

  store.leases.replaceWithTtls(2n ** 61n);

  expect(store.flat.get("/a")).toMatchObject({ createRevision: 1, modRevision: 3, version: 2, lease: null });
  expect(store.peekNode("/1/a")!.expiration).toBeLessThan(2n ** 63n);
});

describe("before feature level 2", () => {
  test("a file has its indexes and version 1, and its history is compacted", () => {
    const store = newStore(1);
    store.set("/1/a", { ...FILE, value: "1" });
    store.update("/1/a", { ...FILE, value: "2" });
    store.featureLevel = 3;

    expect(store.flat.get("/a")).toMatchObject({ createRevision: 1, modRevision: 2, version: 1 });
    expect(() => read(store, { ...ALL, revision: 1 })).toThrow("compacted");
    store.compareAndSwap("/1/a", { ...FILE, value: "3", prevIndex: 2, prevValue: "" });
    expect(store.flat.get("/a")).toMatchObject({ createRevision: 1, modRevision: 3, version: 2 });
    expect(read(store, { ...ALL, revision: 2 }).kvs).toMatchObject([{ value: "2", version: 1 }]);
  });

  test("a snapshot has no revisions", () => {
    const store = newStore(2);
    apply(store, put("/a"), put("/b"));
    expect(textOf(store.freeze(10))).toContain('"Revisions":[2,2,1]');

    store.featureLevel = 1;

    expect(textOf(store.freeze(10))).not.toMatch(/revisions/i);
  });
});

describe("a read", () => {
  test.each([
    {},
    { limit: 9_000 },
    { limit: 10, sortOrder: SortOrder.DESCEND, sortTarget: SortTarget.MOD },
    { countOnly: true },
  ])("%j pauses, and sees none of the writes in between", (options) => {
    const [store, still] = [newStore(), newStore()];
    const keys = numbered(12_000, "/a/");
    for (const one of [store, still]) for (const key of keys) apply(one, put(key));
    const request = { key: "/a/0000", rangeEnd: "/a/1", ...options };
    let pauses = 0;

    const response = read(store, request, () => {
      pauses++;
      apply(store, put(keys[pauses]!, "new"), del(keys[11_000 - pauses]!), put(`${keys[8_000 + pauses]}/x`));
    });

    expect(pauses).toBeGreaterThan(10);
    const fields = "header revision count more kvs key value createRevision modRevision version".split(" ");
    expect(JSON.stringify(response, fields)).toBe(JSON.stringify(read(still, request), fields));
    expect(run(store.flat.count(request))).toBe(12_000);
  });

  test("counts the keys that come and go in the subdirectories of a large directory", () => {
    const store = newStore();
    for (const key of numbered(1_000, "/a/")) apply(store, put(`${key}/x`));
    const request = { key: "/a/000001", rangeEnd: "/a/000999" };
    expect(run(store.flat.count(request))).toBe(998);

    apply(store, put("/a/000500/y/z"), put("/a/000600"));
    store.set("/1/a/000700/_hidden/x", { ...FILE, value: "" });

    expect(run(store.flat.count(request))).toBe(1_000);
  });

  test("of a revision that the change log has lost is compacted", () => {
    const store = newStore();
    store.changes.limit(0);
    for (let i = 0; i < 1_010; i++) apply(store, put("/a", String(i)));

    expect(read(store, { ...ALL, revision: 10 }).kvs).toMatchObject([{ value: "9", version: 10 }]);
    expect(() => read(store, { ...ALL, revision: 9 })).toThrow("compacted");
    expect(() => read(store, { ...ALL, revision: 1_011 })).toThrow("future-revision");
  });

  test("across a directory removal from a snapshot is compacted, unless the directory had no keys", () => {
    const [store, copy] = [newStore(), newStore()];
    apply(store, put("/a/b"), put("/c/d"));
    store.delete("/1/a", { dir: true, recursive: true });
    apply(store, del("/c/d"));

    copy.recover(bytesOf(store.freeze()));

    expect(read(copy, { ...ALL, revision: 3 }).kvs).toMatchObject([{ key: "/c/d", modRevision: 2 }]);
    expect(read(copy, { key: "/b", rangeEnd: "\0", revision: 2 }).count).toBe(1);
    expect(() => read(copy, { ...ALL, revision: 2 })).toThrow("compacted");
  });

  test("of a past revision fails a transaction that writes, whatever the change log has", () => {
    const store = newStore();
    apply(store, put("/a"));
    apply(store, put("/a"));

    expect(store.flat.apply(txn(at(1), put("/b")), OPEN)).toBe("compacted");
    expect(store.flat.apply(txn(put("/b"), at(2)), OPEN)).toBe("compacted");
    expect(store.flat.apply(txn(put("/b"), at(3)), OPEN)).toBe("future-revision");
    expect(store.flat.get("/b")).toBeNull();
  });

  test("reaches a key of 5,000 levels", () => {
    const store = newStore();
    const key = "/a".repeat(5_000);
    store.set(`/1${key}`, { ...FILE, value: "deep" });

    expect(read(store, ALL).kvs).toMatchObject([{ key }]);
    expect(apply(store, del("\0", "\0")).responses[0]!.responseDeleteRange!.deleted).toBe(1);
    expect(pathsOf(store)).toEqual([]);
  });
});
