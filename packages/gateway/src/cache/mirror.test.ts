import { bytesToText } from "@kv/store";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { KeyValue, WatchEvent } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { leaseId } from "../write/lease-ids.ts";
import { Mirror } from "./mirror.ts";
import { RevisionSnapshot } from "./revision-snapshot.ts";
import { RevisionWaiter } from "./revision-waiter.ts";
import { encodeRecord } from "../write/operation-record.ts";

const layout = new Layout("");
const ALL = { recursive: true, stream: true, since: 0 };
const NO_BYTES = Buffer.alloc(0);

let revisions: RevisionWaiter;
let mirror: Mirror;
beforeEach(() => {
  revisions = new RevisionWaiter(1_000);
  mirror = new Mirror(layout, revisions, () => 0n);
});
afterEach(() => revisions.stop());

function kv(
  key: Uint8Array | string,
  revision: number,
  value: Uint8Array | string = "",
  lease = 0n,
): KeyValue {
  return {
    key: Buffer.from(key),
    value: Buffer.from(value),
    createRevision: revision,
    modRevision: revision,
    lease,
  };
}

const put = (...words: Parameters<typeof kv>): WatchEvent => ({ isDelete: false, kv: kv(...words) });
const del = (key: string, revision: number): WatchEvent => ({
  isDelete: true,
  kv: kv(key, revision, NO_BYTES),
});

/** Returns the operation record that a gateway writes when it deletes a directory or file. */
function removal(path: string, revision: number, { dir = true } = {}): WatchEvent {
  const record = { action: "delete", path, dir, refresh: false, created: 0 } as const;
  return put(layout.operation, revision, encodeRecord(record));
}

function visible(): unknown {
  const { node } = mirror.store.get("/1", { recursive: true, sorted: true });
  return node.nodes?.map(({ key, nodes }) => [key, nodes?.map((child) => child.key) ?? null]) ?? [];
}

test("ignores a registry entry without a lease, which is a copy from another cluster", () => {
  mirror.apply(5, [put(layout.gateway("1-a"), 5, "{}", 7n)]);
  mirror.apply(6, [put(layout.gateway("1-b"), 6, "{}")]);

  expect([...mirror.controlKeys.gateways.keys()]).toStrictEqual(["1-a"]);
});

describe("changes by v3 clients", () => {
  test("become events indexed by revision", () => {
    const watcher = mirror.store.watch("/1", ALL);
    mirror.apply(5, [put("/a/b", 5, "1")]);
    mirror.apply(6, [put("/leased", 6, "1", 0x7c8a_1f00_0000_0001n)]);
    mirror.apply(8, [del("/a/b", 8)]);
    mirror.apply(9, [del("/leased", 9)]);

    const events = [1, 2, 3, 4].map(() => watcher.take());
    expect(events.map((event) => [event?.action, event?.node.modifiedIndex])).toStrictEqual([
      ["set", 5],
      ["set", 6],
      ["delete", 8],
      ["expire", 9],
    ]);
    expect(visible()).toStrictEqual([]);
  });

  test("remove an implicit directory with its last key, but keep one with a marker", () => {
    mirror.apply(5, [put("/free/deep/x", 5)]);
    mirror.apply(6, [put("/kept/x", 6), put(layout.directory("/1/kept"), 6)]);
    mirror.apply(7, [del("/free/deep/x", 7)]);
    mirror.apply(8, [del("/kept/x", 8)]);

    expect(visible()).toStrictEqual([["/1/kept", null]]);
  });

  test("hide a key that has descendants until they are deleted", () => {
    mirror.apply(5, [put("/a/b", 5)]);
    mirror.apply(6, [put("/a", 6, "file")]);
    expect(visible()).toStrictEqual([["/1/a", ["/1/a/b"]]]);

    mirror.apply(7, [del("/a/b", 7)]);
    expect(mirror.store.peek("/1/a")).toBe("file");
    // Transactions must compare against the key's revision in etcd.
    const node = mirror.store.peekNode("/1/a");
    expect(node === null ? null : mirror.revisionOf("/1/a", node)).toBe(6);
    mirror.apply(8, [put("/a", 8, "again")]);
    const next = mirror.store.peekNode("/1/a");
    expect(next === null ? null : mirror.revisionOf("/1/a", next)).toBe(8);
  });

  test("reveal only the highest of two hidden keys when their ancestor is deleted", () => {
    mirror.apply(5, [put("/a", 5, "1")]);
    mirror.apply(6, [put("/a/b", 6, "2")]);
    mirror.apply(7, [put("/a/b/c", 7, "3")]);

    mirror.apply(8, [del("/a", 8)]);
    expect(mirror.store.peek("/1/a/b")).toBe("2");
    mirror.apply(9, [del("/a/b", 9)]);
    expect(mirror.store.peek("/1/a/b/c")).toBe("3");
  });
});

describe("a key hidden by its descendants", () => {
  beforeEach(() => {
    mirror.apply(5, [put("/a/b", 5)]);
    mirror.apply(6, [put("/a", 6, "file")]);
  });

  test("is deleted without affecting them", () => {
    const watcher = mirror.store.watch("/1", ALL);

    mirror.apply(7, [del("/a", 7)]);

    expect(visible()).toStrictEqual([["/1/a", ["/1/a/b"]]]);
    expect(watcher.take()).toBeNull();
    mirror.apply(8, [del("/a/b", 8)]);
    expect(visible()).toStrictEqual([]);
  });

  test("appears when a v2 client deletes them", () => {
    mirror.apply(7, [removal("/1/a", 7), del("/a/b", 7)]);

    expect(mirror.store.peek("/1/a")).toBe("file");
  });

  test("leaves them in place when another gateway deletes it as a file", () => {
    mirror.apply(7, [removal("/1/a", 7, { dir: false }), del("/a", 7)]);

    expect(visible()).toStrictEqual([["/1/a", ["/1/a/b"]]]);
  });
});

test.each([
  ["v2", [removal("/1/a", 7)], "/1/a"],
  ["v3", [], "/1/a/b"],
])(
  "a hidden key does not appear when a %s client deletes it together with its ancestor",
  (_who, record, removed) => {
    mirror.apply(5, [put("/a/b", 5)]);
    mirror.apply(6, [put("/a/b/c", 6)]);
    const watcher = mirror.store.watch("/1", ALL);

    mirror.apply(7, [...record, del("/a/b", 7), del("/a/b/c", 7)]);

    expect(visible()).toStrictEqual([]);
    expect(watcher.take()).toMatchObject({ action: "delete", node: { key: removed } });
    expect(watcher.take()).toBeNull();
  },
);

test("replays a gateway's operation with its original action", () => {
  const record = { action: "compareAndSwap", path: "/1/a", dir: false, refresh: false, created: 5 } as const;
  mirror.apply(5, [put("/a", 5, "1")]);
  mirror.apply(6, [put("/a", 6, "2"), put(layout.change("/1/a"), 6, encodeRecord(record))]);

  const { node } = mirror.store.get("/1/a", { recursive: false, sorted: false });
  expect(node).toMatchObject({ value: "2", createdIndex: 5, modifiedIndex: 6 });
});

test("ends watches when gateways switch to etcd's v2 API", () => {
  mirror.apply(5, [put("/a", 5, "1")]);
  const watchers = ["/1", "/1/a"].map((path) => mirror.watch(path, { ...ALL, stream: false, since: 6 }));
  const serves = kv(layout.serves, 6, "v2");
  const snapshot = new RevisionSnapshot(layout, 6, 0);
  for (const one of [serves, kv("/a", 5, "1")]) snapshot.add(one);

  mirror.apply(6, [{ isDelete: false, kv: serves }]);
  mirror.adopt(snapshot);

  expect(watchers.map(({ ended, error }) => [ended, error instanceof Error])).toStrictEqual([
    [true, true],
    [true, true],
  ]);
  expect(mirror.store.get("/1/a", { recursive: false, sorted: false }).node.value).toBe("1");
});

test.each([
  ["an earlier", 5, 400],
  ["the same", 6, 400],
  ["a later", 9, 401],
])("ends all watches when it adopts a diverged snapshot at %s index", (_what, index, errorCode) => {
  mirror.apply(6, [put("/a", 6, "wrong")]);
  const watchers = ["/1", "/1/a"].map((path) => mirror.watch(path, ALL));
  const snapshot = new RevisionSnapshot(layout, index, 0);
  snapshot.add(kv("/a", Math.min(index, 6), "right"));

  mirror.adopt(snapshot, { hasDiverged: true });

  for (const { ended, error } of watchers) expect([ended, error]).toMatchObject([true, { errorCode }]);
  expect(mirror.store.get("/1/a", { recursive: false, sorted: false }).node.value).toBe("right");
});

test("a snapshot gives the same tree as replaying all changes", () => {
  const lease = leaseId(1_790_000_000_000n, 1, 1);
  const swapped = encodeRecord({
    action: "compareAndSwap",
    path: "/1/a",
    dir: false,
    refresh: false,
    created: 5,
  });
  const old = encodeRecord({ action: "update", path: "/1/b", dir: false, refresh: false, created: 2 });
  mirror.apply(5, [put("/a", 5, "1")]);
  mirror.apply(6, [put("/a", 6, "2"), put(layout.change("/1/a"), 6, swapped)]);
  mirror.apply(7, [put("/b", 7, "x", lease)]);
  mirror.apply(8, [
    put("/d/e/f", 8, "x"),
    put(layout.directory("/1/d"), 8),
    put(layout.directory("/1/d/e"), 8),
  ]);
  const seen = mirror.store.get("/1", { recursive: true, sorted: true });

  const snapshot = new RevisionSnapshot(layout, 8, 0);
  const keys = [
    kv(layout.change("/1/a"), 6, swapped),
    kv(layout.change("/1/b"), 3, old), // stale: the key was set again later
    kv(layout.directory("/1/d"), 8),
    kv(layout.directory("/1/d/e"), 8),
    kv("/a", 6, "2"),
    kv("/b", 7, "x", lease),
    kv("/d/e/f", 8, "x"),
  ];
  for (const key of keys) snapshot.add(key);
  mirror.adopt(snapshot);

  expect(mirror.store.get("/1", { recursive: true, sorted: true })).toStrictEqual(seen);
  expect(bytesToText(layout.all.key)).toBe(".kvd/");
});

test.each([
  [["/a/b", "/a"], "/1/a"],
  [["/a", "/a/b"], "/1/a/b"],
  [["/a/c", "/a", "/a/b", "/a.d", "/a/e/f", "/a/e"], "/1/a/b"],
])("a restarted gateway resolves key conflicts like a running one: %j", (names, left) => {
  const keys = names.map((name, at) => kv(name, 5 + at));
  for (const key of keys) mirror.apply(key.modRevision, [{ isDelete: false, kv: key }]);
  const [seen, revision] = [visible(), 4 + keys.length];

  const snapshot = new RevisionSnapshot(layout, revision, 0);
  for (const key of keys.toSorted((one, other) => Buffer.compare(one.key, other.key))) snapshot.add(key);
  mirror.adopt(snapshot);

  expect(visible()).toStrictEqual(seen);
  mirror.apply(revision + 1, [del(names[0] ?? "", revision + 1)]);
  expect(mirror.store.peek(left)).toBe("");
});

test("a writer gets its event whether the response or the watch event arrives first", async () => {
  const inflight = revisions.beginWrite();
  const early = revisions.eventAt(5);
  mirror.apply(5, [put("/a", 5, "1")]);

  expect(await early).toMatchObject({ action: "set", node: { modifiedIndex: 5 } });
  expect(revisions.eventAt(5)).toBe(await early);
  revisions.endWrite(inflight);
});

test("limits the memory that the event history retains", () => {
  const [key, value] = [Buffer.from("/a"), Buffer.alloc(1_000_000, "x")];

  for (let modRevision = 2; modRevision < 80; modRevision++)
    mirror.apply(modRevision, [
      { isDelete: false, kv: { key, value, createRevision: 2, modRevision, lease: 0n } },
    ]);

  expect(mirror.store.historyBytes).toBeLessThan(40_000_000);
});
