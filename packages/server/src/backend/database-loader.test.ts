import { allocate, budgetBytes, limitsFor } from "@kv/http/internal/memory";
import { Store } from "@kv/store";
import { boundsOf, findQuietPaths, includes, type KeyValue } from "@kv/store/internal";
import type { FileSystem } from "@kv/wal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { ETCD_USER } from "../auth/takeover/etcd-accounts.ts";
import { KEY_VALUE, RANGE_REQUEST } from "../entries/v3/key-messages.ts";
import { encodeFrame } from "../entries/v3/protobuf.ts";
import {
  bucketsOf,
  fileOf,
  newStore,
  put,
  set,
  snapshotOf,
  type Buckets,
} from "../../test/support/etcd-snapshot.ts";
import { usesShortScale } from "../replication/recovery/index-floor.ts";
import { loadEtcdDatabase, mayHaveV3Data, type LoadOptions } from "./database-loader.ts";
import { ETCD_LEASE, revisionBytes } from "./records.ts";

/** A null value deletes the key. */
type Write = readonly [key: string, value: string | null];

/** Returns etcd's events for transactions from revision 2 on. A delete has version 0. */
function eventsOf(txns: readonly (readonly Write[])[]): KeyValue[] {
  const [events, live] = [[] as KeyValue[], new Map<string, KeyValue>()];
  for (const txn of txns) {
    const modRevision = (events.at(-1)?.modRevision ?? 1) + 1;
    for (const [key, value] of txn) {
      const { createRevision = modRevision, version = 0 } = live.get(key) ?? {};
      const kv = { ...KEY_VALUE.empty(), key, modRevision };
      if (value !== null) live.set(key, Object.assign(kv, { value, createRevision, version: version + 1 }));
      if (value !== null || live.delete(key)) events.push(kv);
    }
  }
  return events;
}

const byKey = (a: KeyValue, b: KeyValue): number => Buffer.from(a.key).compare(Buffer.from(b.key));

function stateAt(events: readonly KeyValue[], revision: number): KeyValue[] {
  const last = new Map(events.filter((kv) => kv.modRevision <= revision).map((kv) => [kv.key, kv]));
  return [...last.values()].filter(({ version }) => version > 0).toSorted(byKey);
}

function databaseOf(events: readonly KeyValue[], compactedAt = 0): Partial<Buckets> {
  const kept = stateAt(events, compactedAt);
  return {
    meta: compactedAt === 0 ? [] : [[Buffer.from("scheduledCompactRev"), revisionBytes(compactedAt, 0)]],
    key: events
      .filter((kv) => kv.modRevision > compactedAt || kept.includes(kv))
      .map((kv, at) => [
        Buffer.concat([revisionBytes(kv.modRevision, at), Buffer.from(kv.version === 0 ? "t" : "")]),
        encodeFrame(KEY_VALUE, kv.version === 0 ? { key: kv.key } : kv).subarray(5),
      ]),
  };
}

const withKeys = (...keys: string[]) => databaseOf(eventsOf(keys.map((key) => [[key, "v3"]])));

const storedBy = (version: string): Partial<Buckets> => ({
  meta: [[Buffer.from("storageVersion"), Buffer.from(version)]],
});

function fileSystemOf(buckets: Partial<Buckets>) {
  const file = fileOf(buckets);
  return {
    status: async () => ({ sizeBytes: file.length }),
    open: async () => ({ read: async (target: Buffer) => file.copy(target), close: async () => {} }),
  } as unknown as FileSystem;
}

function load(buckets: Partial<Buckets>, options: Partial<LoadOptions> = {}) {
  return loadEtcdDatabase("db", {
    fileSystem: fileSystemOf(buckets),
    v2: null,
    level: 3,
    budgetBytes: 1e9,
    pause: async () => {},
    ...options,
  });
}

/** Returns the store of a member that starts from the takeover's snapshot. */
async function takeOver(buckets: Partial<Buckets>, options?: Partial<LoadOptions>): Promise<Store> {
  const [{ store }, member] = [await load(buckets, options), newStore()];
  set(store, "/0/members/a/raftAttributes", "{}");
  member.recover(Buffer.concat([...store.freezeWithLog().slices()].filter((chunk) => chunk !== null)));
  member.checkInvariants();
  return member;
}

function finish<T>(work: Generator<unknown, T, void>): T {
  for (let step = work.next(); ; step = work.next()) if (step.done === true) return step.value;
}

function read(store: Store, key: string, rangeEnd: string, revision: number) {
  const success = [{ requestRange: { ...RANGE_REQUEST.empty(), key, rangeEnd, revision } }];
  const result = finish(store.flat.read({ compare: [], success, failure: [] }));
  return typeof result === "string" ? result : result.responses[0]?.responseRange?.kvs;
}

/** Returns the events after a revision, or null for the compaction error. */
function watch(store: Store, key: string, rangeEnd: string, since: number) {
  const { after, lastChanges } = finish(store.flat.findQuiet(boundsOf({ key, rangeEnd }), since));
  return after <= since ? [] : (lastChanges?.map(({ kv }) => kv) ?? null);
}

function v2Store(...nodes: (readonly [path: string, value: string | null, ttl?: number])[]): Store {
  const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  for (const [path, value, ttl] of nodes) set(store, path, value, ttl);
  return store;
}

const KEYS = ["/a", "/a/", "/a/b", "/a/_c", "/a-b", "/é", "a", "b/c"];
const RANGES = [...KEYS.map((key) => [key, ""] as const), ["/a/", "/a0"], ["a", "c"], ["\0", "\0"]] as const;

test("watches and reads from etcd's revisions are exact, and succeed if their keys are unchanged", async () => {
  const write = fc.tuple(fc.constantFrom(...KEYS), fc.constantFrom(null, "", "v".repeat(500)));
  const histories = fc.array(fc.array(write, { maxLength: 4 }), { minLength: 4, maxLength: 30, size: "max" });
  const options = fc.record({
    budgetBytes: fc.constantFrom(12_000, 1e9),
    v2: fc.constantFrom(null, v2Store()),
  });
  const property = fc.property(histories, fc.nat(), options, async (txns, random, given) => {
    const events = eventsOf(txns);
    const revision = events.at(-1)?.modRevision ?? 1;
    const compactedAt = random % (revision + 1);
    const store = await takeOver(databaseOf(events, compactedAt), given);
    for (const [key, rangeEnd] of RANGES) {
      const bounds = boundsOf({ key, rangeEnd });
      const own = events.filter((kv) => includes(bounds, kv.key));
      for (let since = 1; since <= revision; since++) {
        const missed = own.filter((kv) => kv.modRevision > since).toSorted(byKey);
        const isQuiet = missed.length === 0 && since >= compactedAt;
        expect(watch(store, key, rangeEnd, since) ?? (isQuiet ? "compacted" : missed)).toEqual(missed);
        expect(read(store, key, rangeEnd, since)).toEqual(isQuiet ? stateAt(own, since) : "compacted");
        expect(store.flat.hasLostDelete(bounds, since) || missed.every((kv) => kv.version > 0)).toBe(true);
      }
    }
  });
  await fc.assert(property, { numRuns: sampled(200) });
});

test("loads a database whose deleted keys exceed the budget, and resumes watches next to them", async () => {
  const names = Array.from({ length: 6_000 }, (_, at) => `/jobs/${at}`);
  const deleted = names.filter((_, at) => at % 10 !== 0);
  const events = eventsOf([names.map((key) => [key, "v"]), ...deleted.map((key): Write[] => [[key, null]])]);
  const percents: number[] = [];
  const store = await takeOver(databaseOf(events), {
    budgetBytes: 300_000,
    onProgress: (one) => percents.push(one),
  });
  expect(read(store, "\0", "\0", 0)).toEqual(stateAt(events, Infinity));
  expect(watch(store, "/jobs/500", "", 2)).toEqual([]);
  expect(watch(store, "/job/", "/job0", 2)).toEqual([]);
  expect(watch(store, "/jobs/501", "", 2)).toBeNull();
  expect(percents.length).toBeGreaterThan(10);
  expect(percents.at(-1)).toBe(100);
});

test("counts binary values once at level 3", async () => {
  const value = "\udcff".repeat(3_000);
  const database = databaseOf(eventsOf(Array.from({ length: 500 }, (_, at) => [[`k${at}`, value]])));
  const { store, neededBytes } = await load(database, { level: 3, budgetBytes: 2 ** 21 });
  expect(neededBytes / store.treeBytes).toBeCloseTo(1, 1);
  await expect(load(database, { level: 2, budgetBytes: 2 ** 21 })).rejects.toThrow("the data needs 4 MiB");
});

test("rejects data above the budget, and names limits that suffice", async () => {
  const database = withKeys(...Array.from({ length: 5_000 }, (_, at) => `app/${at}/a/b/c/d/e/f/g/key`));
  const { store, neededBytes } = await load(database);
  expect(neededBytes / store.treeBytes).toBeCloseTo(1, 1);
  await expect(load(database, { budgetBytes: 2 ** 21 })).rejects.toMatchObject({
    message: `the data needs ${Math.ceil(neededBytes / 2 ** 20)} MiB, but the memory budget for keys is 2 MiB`,
    hint: expect.stringContaining(`--max-old-space-size=${limitsFor(neededBytes, "clustered").heapMiB}`),
  });
  const { heapMiB, memoryMiB } = limitsFor(1e9, "clustered");
  const limits = { heapBytes: heapMiB * 2 ** 20, residentBytes: memoryMiB * 2 ** 20 };
  expect(allocate(budgetBytes(limits, "clustered")).keysBytes / 1e9).toBeCloseTo(1.25);
});

test.each([2, 3])("estimates the memory of binary values at level %i", async (level) => {
  const value = "\udcff".repeat(4_000);
  const database = databaseOf(eventsOf([Array.from({ length: 100 }, (_, at) => [`/${at}`, value])]));
  const { store, neededBytes } = await load(database, { level });
  expect(neededBytes / store.treeBytes).toBeCloseTo(1, 1);
  expect(Math.round(neededBytes / 400_000)).toBe(level === 2 ? 2 : 1);
});

test("at level 3, rejects leases above a quarter of the budget, and names limits that suffice", async () => {
  const lease = Array.from({ length: 70_000 }, (_, at): [Buffer, Buffer] => {
    const id = (at + 1).toString(16).padStart(16, "0");
    return [Buffer.from(id, "hex"), Buffer.from(encodeFrame(ETCD_LEASE, { id, ttl: 60 }).subarray(5))];
  });
  const database = { ...withKeys(), lease };
  await expect(load(database, { level: 3, budgetBytes: 1.1e8 })).rejects.toMatchObject({
    message: "etcd has 70000 leases, but the memory budget allows 68750",
    hint: expect.stringContaining(`--max-old-space-size=${limitsFor(70_000 * 1_600, "clustered").heapMiB}`),
  });
  for (const options of [
    { level: 3, budgetBytes: 1.2e8 },
    { level: 2, budgetBytes: 1.1e8 },
  ])
    expect((await load(database, options)).store.leases.size).toBe(70_000);
}, 60_000);

test("keeps v2's nodes, and shows no watcher a change as of the other API's index", async () => {
  const v2 = v2Store(
    ["/1/app/v2", "old"],
    ["/1/_hidden", "h", 60],
    ["/1/empty", null, 90],
    ["/2/users/bob", "{}"],
    ["/1/moved", "v2"],
  );
  v2.update("/1/app/v2", { value: "new", expiration: null, refresh: false });
  v2.delete("/1/moved", { dir: false, recursive: false });
  const store = await takeOver(withKeys("/moved", "/app/v3"), { v2 });
  expect([...store.walk("/")]).toEqual(expect.arrayContaining([...v2.walk("/")].slice(1)));
  expect(store.index).toBeGreaterThan(v2.index);
  expect(store.flat.get("/app/v2")).toMatchObject({ value: "new", modRevision: v2.index + 1 });
  expect(watch(store, "/app/v3", "", 3)).toEqual([]);
  expect(read(store, "/app/", "/app0", v2.index)).toBe("compacted");
  for (const path of ["/1", "/1/moved", "/1/gone"]) {
    expect(finish(findQuietPaths(store, { paths: [path], recursive: true }, 6)).after).toBeGreaterThan(6);
    expect(() => store.watch(path, { recursive: true, stream: false, since: 7 })).toThrow("cleared");
  }
});

const ROOT: Partial<Buckets> = {
  authUsers: [[Buffer.from("root"), encodeFrame(ETCD_USER, { name: "root", roles: ["root"] }).subarray(5)]],
};
const ENABLED: Partial<Buckets> = { ...ROOT, auth: [[Buffer.from("authEnabled"), Buffer.of(1)]] };
const alarm = (type: number) => ({ ...withKeys(), alarm: [[Buffer.of(8, 1, 16, type), Buffer.of()]] });

test.each([
  ['directories: "/a", "/a/b"', withKeys("/a", "/ab", "/a/b"), v2Store(["/1/a", "file"])],
  ['directories: "/a"', withKeys("/a/c", "/a"), v2Store(["/1/a/b", "file"])],
  ['directories: "/a/b/c"', withKeys("/a/b/c"), v2Store(["/1/a", null, 60])],
  ['both v2 and v3: "root"', ROOT, v2Store(["/2/users/root", "{}"])],
  ['gain access to v3 keys: "guest"', ENABLED, v2Store(["/2/roles/guest", "{}"])],
  ["apply to the v3 keys", withKeys("/a"), v2Store(["/2/enabled", "true"])],
  ["v2 authentication is on", ROOT, v2Store(["/2/enabled", "true"])],
  ["no root user", { ...ENABLED, authUsers: [] }, null],
  ["too deep", withKeys("/a".repeat(5_000)), null],
  ["CORRUPT alarm", alarm(2), null],
  ['storage version "3.8.0"', storedBy("3.8.0"), null],
  ['storage version "3.10.0"', storedBy("3.10.0"), null],
  ['storage version "4.0.0"', storedBy("4.0.0"), null],
])("rejects a database with a remedy: %s", async (text, buckets, v2) => {
  await expect(load({ ...withKeys(), ...buckets }, { v2 })).rejects.toMatchObject({
    message: expect.stringContaining(text),
    hint: expect.stringContaining("start etcd"),
  });
});

test.each(["", "3.6.0", "3.7.0"])("opens the storage version %j", async (version) => {
  expect(await load({ ...withKeys("/a"), ...storedBy(version) })).toMatchObject({ keyCount: 1 });
});

test("a database has data if it has keys or users", async () => {
  const results = [withKeys(), withKeys("/a"), ROOT].map((one) => mayHaveV3Data("db", fileSystemOf(one)));
  expect(await Promise.all(results)).toEqual([false, true, true]);
});

test("keeps authentication, and a revision that only the compaction records", async () => {
  const { store, revision } = await load({ ...databaseOf([], 90), ...ENABLED });
  expect([store.peek("/2/enabled"), revision]).toEqual(["true", 90]);
});

test("accepts a NOSPACE alarm, and v2 authentication without v3 data", async () => {
  const store = await takeOver(alarm(1), { v2: v2Store(["/2/enabled", "true"], ["/1/a", "file"]) });
  expect(store.peek("/2/enabled")).toBe("true");
});

test("takes only what etcd has served from a snapshot of kv, and keeps the index scale", async () => {
  const original = newStore();
  put(original, { key: "/a", value: "1" });
  set(original, "/1/_hidden", "h");
  set(original, "/0/members/old/raftAttributes", "{}");
  original.leases.grantFlat("00000000000000a1", 60, null, 0);
  const store = await takeOver({ ...bucketsOf(await snapshotOf(original)), lease: [] });
  expect(store.flat.get("/a")).toEqual(original.flat.get("/a"));
  expect([store.peekNode("/1/_hidden"), store.peekNode("/0/members/old")]).toEqual([null, null]);
  expect(store.leases.all()).toEqual([]);
  expect([usesShortScale(store), usesShortScale(await takeOver(withKeys()))]).toEqual([false, true]);
});

test("the hash of the keys depends on every byte, but not on the compaction or the scan's memory", async () => {
  const history = (last: Write) =>
    eventsOf([
      [["a", "1"]],
      [
        ["b", "2"],
        ["c", "3"],
      ],
      [["a", null]],
      [["b", "4"]],
      [last],
    ]);
  const hashOf = async (last: Write, compactedAt = 0, options = {}) =>
    (await load(databaseOf(history(last), compactedAt), options)).keysHash;
  const writes: Write[] = [
    ["d", "\udcfe"],
    ["d", "\udcff"],
    ["e", "\udcff"],
    ["d\udcff", ""],
    ["c", null],
    ["d", "\udcfe".repeat(1_000)],
    ["d", "\udcff".repeat(1_000)],
  ];

  expect(new Set(await Promise.all(writes.map((write) => hashOf(write)))).size).toBe(writes.length);
  for (const write of writes)
    for (let compactedAt = 1; compactedAt <= 6; compactedAt++)
      expect(await hashOf(write, compactedAt, { budgetBytes: 100, onSurvey() {} })).toBe(await hashOf(write));
});

test("the hash of the keys depends on each key's revision and lease", async () => {
  const events = eventsOf([[["a", "1"]], [["b", "2"]], [["b", "3"]]]);
  const changes = [{}, { modRevision: 3 }, { lease: "00000000000000a1" }, { lease: "00000000000000a2" }];
  const hashes = new Set<string>();
  for (const change of changes)
    hashes.add((await load(databaseOf([{ ...events[0]!, ...change }, events[2]!]))).keysHash);

  expect(hashes.size).toBe(changes.length);
});
