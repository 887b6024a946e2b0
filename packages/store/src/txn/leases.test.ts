import { describe, expect, test } from "vitest";
import { LEASE_BYTES } from "../memory-cost.ts";
import { Store } from "../store.ts";
import type { Watcher } from "../watcher.ts";
import { LEASE_LIMITS } from "./leases.ts";
import type { TxnResult, TxnWrite } from "./transaction.ts";

const TIME = 1_700_000_000_000_000_000n;
const ALL = { recursive: true, stream: true, since: 0 };
const WRITE: TxnWrite = {
  op: "set",
  path: "",
  value: "x",
  ttl: 0,
  lease: null,
  owner: null,
  recursive: false,
};

const newStore = (): Store => new Store({ namespaces: ["/1"], now: () => TIME });
const set = (path: string, lease: string | null = null): TxnWrite => ({ ...WRITE, path, lease });
const clear = (path: string): TxnWrite => ({ ...WRITE, op: "delete", path, recursive: true });
const sets = (directory: string, count: number, lease: string | null): TxnWrite[] =>
  Array.from({ length: count }, (_, i) => set(`${directory}/${i}`, lease));

function write(store: Store, writes: readonly TxnWrite[]): TxnResult {
  return store.transact({ checks: [], reads: [], writes, time: TIME });
}

function drain(watcher: Watcher): string[] {
  const events = [];
  for (let event = watcher.take(); event !== null; event = watcher.take())
    events.push(`${event.action} ${event.node.key} ${event.groupFrom}-${event.groupThrough}`);
  return events;
}

function snapshotOf(store: Store): string {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null)).toString();
}

describe("a transaction", () => {
  test("wakes a watcher once, after its last write, and is not cut by the queue limit", () => {
    const store = newStore();
    const watcher = store.watch("/1", ALL);
    const wokenAt: number[] = [];
    watcher.onReady = () => wokenAt.push(store.index);
    write(store, sets("/1/a", 128, null));
    expect(wokenAt).toEqual([128]);
    expect(drain(watcher)).toHaveLength(128);
  });

  test("fails below a file even after a recursive delete that found nothing", () => {
    const store = newStore();
    write(store, [set("/1/file")]);
    const { failure } = write(store, [set("/1/other"), clear("/1/file/a"), set("/1/file/a/b")]);
    expect(failure).toMatchObject({ part: "write", position: 2, reason: { errorCode: 104 } });
    expect(store.index).toBe(1);
  });

  test("counts a TTL from its own time", () => {
    const store = newStore();
    write(store, [{ ...set("/1/a"), ttl: 5 }]);
    expect(store.peekNode("/1/a")?.expiration).toBe(TIME + 5_000_000_000n);
  });
});

describe("leases", () => {
  test("expire by deadline and ID, each as one group with its keys in byte order", () => {
    const store = newStore();
    for (const [id, ttl] of [
      ["c", 1],
      ["b", 1],
      ["a", 2],
    ] as const)
      store.leases.grant(id, ttl, null);
    write(store, [set("/1/z", "b"), set("/1/y", "b"), set("/1/x", "c"), set("/1/w", "a")]);
    const watcher = store.watch("/1", ALL);
    // One tick counts for at most a second.
    expect([60_000, 999, 1].map((ms) => store.leases.advanceClock(ms))).toEqual([0, 0, 2]);
    store.leases.revoke("a", null);
    expect(drain(watcher)).toEqual([
      "expire /1/y 5-6",
      "expire /1/z 5-6",
      "expire /1/x 7-7",
      "delete /1/w 8-8",
    ]);
  });

  test("wait for the next tick after 1,024 expired keys, and can still be renewed", () => {
    const store = newStore();
    for (const id of ["a", "b", "c", "d", "e"]) {
      store.leases.grant(id, 1, null);
      write(store, sets(`/1/${id}`, 400, id));
    }
    store.leases.advanceClock(1_000);
    expect(store.leases.advanceClock(1_000)).toBe(3);
    store.leases.renew("d", null);
    expect(store.leases.advanceClock(500)).toBe(1);
    expect(store.leases.all().map(({ id }) => id)).toEqual(["d"]);
  });

  test("hold at most 512 keys, counting those that a transaction frees", () => {
    const store = newStore();
    store.leases.grant("a", 1, null);
    write(store, [...sets("/1/a", 511, "a"), set("/1/b/0", "a")]);
    expect(write(store, [set("/1/new", "a")]).failure?.reason).toBe("too-many-keys");
    expect(write(store, [set("/1/a/0", "a")]).failure).toBeNull();
    expect(write(store, [set("/1/new", "a"), clear("/1/b")]).failure).toBeNull();
    expect(store.leases.keysOf("a")).toHaveLength(512);
  });

  test("are limited in number and count as memory", () => {
    const store = newStore();
    const emptyBytes = store.treeBytes;
    for (let id = 0; id < LEASE_LIMITS.count; id++) store.leases.grant(`${id}`, 1, null);
    expect(store.leases.grant("more", 1, null)).toBe("too-many-leases");
    store.leases.revoke("0", null);
    expect(store.treeBytes - emptyBytes).toBe((LEASE_LIMITS.count - 1) * LEASE_BYTES);
  });

  test("lose a key to a v2 refresh", () => {
    const store = newStore();
    store.leases.grant("a", 1, null);
    write(store, [set("/1/a", "a")]);
    const event = store.update("/1/a", { value: "", expiration: TIME + 1n, refresh: true });
    expect([event.prevNode?.lease, event.node.lease]).toEqual(["a", undefined]);
    expect(store.leases.keysOf("a")).toEqual([]);
  });

  test("can be replaced with TTLs", () => {
    const store = newStore();
    store.leases.grant("a", 7, "alice");
    write(store, sets("/1/a", 2, "a"));
    store.leases.advanceClock(500);
    store.leases.replaceWithTtls(TIME);
    expect(store.peekNode("/1/a/1")).toMatchObject({ expiration: TIME + 7_000_000_000n, modifiedIndex: 2 });
    expect(snapshotOf(store)).not.toContain("Lease");
    store.checkInvariants();
  });

  test("load from a snapshot that arrives byte by byte, unless a key names a missing lease", async () => {
    const store = newStore();
    store.leases.grant("a", 70, "alice");
    write(store, sets("/1/a", 2, "a"));
    store.leases.advanceClock(500);
    const snapshot = snapshotOf(store);
    const restored = newStore();
    const bytes = ReadableStream.from([...Buffer.from(snapshot)].map((byte) => Uint8Array.of(byte)));
    await restored.recoverInSlices(bytes, { pause: () => Promise.resolve() });
    expect(snapshotOf(restored)).toBe(snapshot);
    expect(() => restored.recover(Buffer.from(snapshot.replace('"ID":"a"', '"ID":"b"')))).toThrow(
      "invalid lease",
    );
  });
});
