import { buffer } from "node:stream/consumers";
import { EtcdError, type Store } from "@kv/store";
import { keyOfStorePath, textOf } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { recordTakeover, takeoverOf } from "../auth/accounts/takeover-record.ts";
import { ETCD_LEASE, revisionBytes, uint64Bytes } from "../backend/records.ts";
import { TOKEN_KEY_PATH } from "../entries/auth-paths.ts";
import { KEY_VALUE } from "../entries/v3/key-messages.ts";
import { encodeFrame, valueOfBytes } from "../entries/v3/protobuf.ts";
import { markShortScale, usesShortScale } from "../replication/recovery/index-floor.ts";
import { BackupError } from "./backup-format.ts";
import {
  bucketsOf,
  fileOf,
  load,
  newStore,
  ORIGIN,
  put,
  set,
  snapshotOf,
  withChecksum,
  type Buckets,
} from "../../test/support/etcd-snapshot.ts";

/** The last one has the ID that a TTL of 60 seconds would otherwise get. */
const LEASES = ["ff000000000000a1", "00000000000000a2", "6b7600000000003c"] as const;

const names = fc.array(
  fc.constantFrom("a", "a", "b", "_h", "", "..", "~value", "~relative", "\0", "é\udcff"),
  { minLength: 1, maxLength: 4 },
);
const keys = fc
  .tuple(fc.constantFrom("/", "/", ""), names)
  .map(([start, all]) => start + all.join("/") || "\0");
const paths = names.map((all) => `/1/${all.filter((name) => name !== "..").join("/")}`);
const values = fc.constantFrom(
  "",
  "v",
  "\n\udc80😀",
  "x".repeat(70_000),
  valueOfBytes(Buffer.alloc(300, 0xfe)),
);
const leases = fc.constantFrom(...LEASES);
const puts = fc.uniqueArray(fc.record({ key: keys, value: values, lease: fc.option(leases, { freq: 2 }) }), {
  selector: ({ key }) => key,
  maxLength: 4,
});

type Change = (store: Store) => unknown;

const changes = fc.array(
  fc.oneof(
    {
      weight: 4,
      arbitrary: puts.map(
        (all): Change =>
          (store) =>
            put(store, ...all),
      ),
    },
    {
      weight: 3,
      arbitrary: fc.tuple(paths, fc.option(fc.string()), fc.constantFrom(null, -5, 60, 90)).map(
        (args): Change =>
          (store) =>
            set(store, ...args),
      ),
    },
    paths.map(
      (path): Change =>
        (store) =>
          store.update(path, { value: "", expiration: null, refresh: false }),
    ),
    paths.map(
      (path): Change =>
        (store) =>
          store.delete(path, { dir: true, recursive: true }),
    ),
    leases.map(
      (id): Change =>
        (store) =>
          store.leases.revoke(id, null),
    ),
  ),
  { size: "medium" },
);

function apply(store: Store, change: Change | undefined): void {
  try {
    change?.(store);
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
  }
}

function storeAfter(history: readonly Change[]): Store {
  const store = newStore();
  set(store, TOKEN_KEY_PATH, "signing key");
  set(store, "/0/quotas/a", "1");
  set(store, "/2/users/alice", '{"user":"alice","password":"hash","roles":["app"]}');
  set(store, "/2/roles/app", '{"role":"app","permissions":{"kv":{"read":["/a/*"]}}}');
  store.leases.grant(LEASES[0], 30, "alice");
  store.leases.advanceClock(700);
  store.leases.grantFlat(LEASES[1], 40, null, 0);
  store.leases.grantFlat("00000000000000f0", 40, "", 0); // a guest owns it
  store.leases.grantFlat(LEASES[2], 50, "alice", 2);
  for (const change of history) apply(store, change);
  return store;
}

/** Returns what a backup has, without its events. */
async function stateOf(store: Store) {
  const state = await buffer(
    store.freezeWithout(TOKEN_KEY_PATH).encode({ pause: async () => {}, stateOnly: true }),
  );
  return [state.toString("latin1"), store.index, store.stats()];
}

/** Like `stateOf`, at the level in the snapshot's header, which a restore gives to the loaded store. */
function restoredStateOf({ store, header }: ReturnType<typeof load>) {
  store.featureLevel = header.level;
  return stateOf(store);
}

/** Lists the v3 keys, each with the TTL of its lease, or else the shortest TTL on its path. */
function keysOf(store: Store) {
  const nodes = [...store.walk("/1")];
  const entries = nodes
    .filter(({ value, isHidden }) => value !== null && !isHidden)
    .map(({ path }) => {
      const { key, value, lease, ...revisions } = store.flat.get(keyOfStorePath(path)!)!;
      const ttls = nodes
        .filter((node) => node.expiration !== null && `${path}/`.startsWith(`${node.path}/`))
        .map(({ expiration }) =>
          Math.max(1, Number(expiration! / 1_000_000_000n) - Date.parse(ORIGIN.time) / 1_000),
        );
      const ttl = lease === null ? Math.min(...ttls) : store.leases.get(lease, null)?.ttl;
      return [key, { value: textOf(value), ttl, ...revisions }] as const;
    });
  return new Map(entries);
}

function record(revision: number, key: string, suffix = ""): readonly [Buffer, Buffer] {
  const kv = { key, value: "new", createRevision: revision, modRevision: revision, version: 1 };
  return [
    Buffer.concat([revisionBytes(revision, 0), Buffer.from(suffix)]),
    encodeFrame(KEY_VALUE, kv).subarray(5),
  ];
}

const SAMPLE = await snapshotOf(
  storeAfter([
    (store) => put(store, { key: "/a", value: "1" }, { key: "/a/b", lease: LEASES[1] }, { key: "c" }),
    (store) => set(store, "/1/a/_hidden", "h", 60),
  ]),
);

test("a snapshot has the whole state at its start, and etcd's buckets alone have every key", async () => {
  const property = fc.property(changes, changes, async (before, during) => {
    const store = storeAfter(before);
    const [state, { index }] = [await stateOf(store), store];
    const pending = [...during];
    const snapshot = await snapshotOf(store, () =>
      pending.splice(0, 3).forEach((change) => apply(store, change)),
    );

    const own = load(snapshot);
    own.store.checkInvariants();
    expect(await restoredStateOf(own)).toEqual(state);
    expect([own.header, own.keepsLeases, own.isOutdated]).toEqual([{ ...ORIGIN, index }, false, false]);
    expect(snapshot.includes("signing key")).toBe(false);

    const buckets = bucketsOf(snapshot);
    expect(buckets.key.at(-1)?.[0].readUInt32BE(4)).toBe(index);
    const foreign = load(fileOf({ ...buckets, kvMeta: [] }));
    foreign.store.checkInvariants();
    expect(keysOf(foreign.store)).toEqual(keysOf(own.store));
    expect([foreign.keepsLeases, foreign.isOutdated, usesShortScale(foreign.store)]).toEqual([
      true,
      false,
      true,
    ]);
  });
  await fc.assert(property, { numRuns: sampled(150) });
}, 120_000);

const keyAt = (at: number): string => `/${at % 2}/${(at * 7_919) % 9_000}`;

test("a store of several slices and branch levels is saved while its keys are overwritten and removed", async () => {
  const store = newStore();
  for (let at = 0; at < 12_000; at++) put(store, { key: keyAt(at), value: "v".repeat(900) });
  const state = await stateOf(store);
  let pauses = 0;
  const snapshot = await snapshotOf(store, () => {
    for (let at = 0; at < 20; at++) put(store, { key: keyAt(pauses * 20 + at) });
    if (++pauses === 2) store.delete("/1/1", { dir: true, recursive: true });
  });
  expect(await restoredStateOf(load(snapshot))).toEqual(state);
}, 120_000);

test.each<[string, (buckets: Buckets) => unknown, string[]]>([
  ["a put", ({ key }) => key.push(record(99, "/a")), ["/a/b", "/a", "c"]],
  ["a delete", ({ key }) => key.push(record(99, "c", "t")), ["/a/b", "/a"]],
  ["a compacted delete", (all) => (all.key = all.key.filter(([, kv]) => !kv.includes("/a/b"))), ["/a", "c"]],
  ["a change to a role", ({ auth }) => uint64Bytes(2, auth[1]![1]), ["/a/b", "/a", "c"]],
])("after %s in etcd, kv's buckets revive no key and no permission", (_, edit, expected) => {
  const buckets = bucketsOf(SAMPLE);
  edit(buckets);
  const { store, isOutdated } = load(fileOf({ ...buckets, authRoles: [] }));
  expect([isOutdated, [...keysOf(store).keys()]]).toEqual([true, expected]);
  expect([store.peekNode("/1/a/_hidden"), store.peekNode("/2/roles/app")]).toEqual([null, null]);
});

test.each([false, true])(
  "authentication that etcd has enabled stays on, and the short scale stays %s",
  async (isShort) => {
    const store = newStore();
    set(store, "/2/users/root", '{"user":"root","password":"hash","roles":["root"]}');
    if (isShort) markShortScale(store);
    const buckets = bucketsOf(await snapshotOf(store));
    buckets.auth[0]![1][0] = 1; // this leaves `authRevision` unchanged
    const loaded = load(fileOf(buckets)).store;
    expect([loaded.peek("/2/enabled"), usesShortScale(loaded)]).toEqual(["true", isShort]);
  },
);

test("a snapshot records a takeover if its cluster did, or if etcd has changed it", async () => {
  const [store, v2] = [newStore(), newStore()];
  set(v2, "/2/users/root", '{"user":"root"}');
  recordTakeover(store, v2);
  const changed = bucketsOf(SAMPLE);
  changed.key.push(record(99, "/a"));
  const snapshots = [SAMPLE, await snapshotOf(store), fileOf(changed)];
  expect(snapshots.map((file) => takeoverOf(load(file).store))).toEqual([
    null,
    { hadV2Users: true },
    { hadV2Users: false },
  ]);
});

test("a bumped or compacted revision is kept, and outdates nothing", () => {
  const buckets = bucketsOf(SAMPLE);
  const edits: Partial<Buckets>[] = [
    { key: [...buckets.key, [revisionBytes(2 ** 40, 0), Buffer.alloc(0)]] },
    ...buckets.meta.map(([name]) => ({ meta: [[name, revisionBytes(2 ** 40, 0)] as const] })),
  ];
  for (const edit of edits)
    expect(load(fileOf({ ...buckets, ...edit }))).toMatchObject({
      header: { index: 2 ** 40 },
      isOutdated: false,
    });
});

test("a lease that etcd has granted is kept alongside kv's buckets", () => {
  const [buckets, id] = [bucketsOf(SAMPLE), "0000000000000001"];
  buckets.lease.unshift([uint64Bytes(1), encodeFrame(ETCD_LEASE, { id, ttl: 7 }).subarray(5)]);
  const { store } = load(fileOf(buckets));
  expect([store.leases.get(id, null)?.ttl, store.peek("/1/a/_hidden")]).toEqual([7, "h"]);
});

test("a database that kv cannot serve is rejected with the reason", () => {
  expect(() => load(fileOf({ members: [] }))).toThrow("not one of etcd");
  expect(() => load(fileOf({ meta: [], key: [record(2, "/a".repeat(998))] }))).toThrow(
    "more than 997 slashes",
  );
  expect(() => load(fileOf({ meta: [], key: [record(2 ** 53 - 1, "a")] }))).toThrow("revision exceeds");
  expect(() => load(fileOf({ meta: [], key: [record(3, "a"), record(2, "a")] }))).toThrow("out of order");
  expect(() => load(SAMPLE.subarray(0, -32))).toThrow("has no checksum");
  const kvMeta = [[uint64Bytes(0), Buffer.of(0x08, 2)] as const];
  expect(() => load(fileOf({ meta: [], key: [], kvMeta }))).toThrow("newer release");
});

test("every truncation and every changed byte is reported as such", async () => {
  const check = (at: number) => {
    expect(() => load(SAMPLE.subarray(0, at))).toThrow(expect.objectContaining({ code: "E_TRUNCATED" }));
    const changed = Buffer.from(SAMPLE);
    changed[at]! ^= 1;
    expect(() => load(changed)).toThrow(expect.objectContaining({ code: "E_CORRUPT" }));
  };
  await fc.assert(fc.property(fc.nat(SAMPLE.length - 1), check), { numRuns: sampled(200) });
});

test("fuzz: a corrupt database with a valid checksum is rejected, or gives a store that a member can load", async () => {
  const databases = [SAMPLE, fileOf({ ...bucketsOf(SAMPLE), kvMeta: [] })].map((file) =>
    file.subarray(0, -32),
  );
  // Most of a page is padding.
  const used = [...databases[0]!.keys()].filter(
    (at) => at > 8_192 && SAMPLE.subarray(at - 3, at + 1).some(Boolean),
  );
  const edits = fc.array(fc.tuple(fc.nat(used.length - 1), fc.nat(255)), { minLength: 1, maxLength: 4 });
  const outcomes = new Set<string>();
  const check = async (which: number, all: [number, number][]) => {
    const database = Buffer.from(databases[which]!);
    for (const [at, byte] of all) database[used[at]!] = byte;
    try {
      const { store } = load(withChecksum(database));
      store.checkInvariants();
      newStore().recover(await buffer(store.freeze().encode({ pause: async () => {} })));
      outcomes.add("loaded");
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      outcomes.add("rejected");
    }
  };
  await fc.assert(fc.property(fc.nat(1), edits, check), { numRuns: sampled(1_000) });
  expect(outcomes.size).toBe(2);
}, 120_000);
