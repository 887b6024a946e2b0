import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { EMPTY_CONF_STATE, EntryType, NONE } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { nodeFileSystem, pathsOf, reopenStorage, seedDataDir } from "@kv/wal";
import { afterEach, beforeEach, expect, test } from "vitest";
import { PowerLossModel } from "../../../../testing/support/power-loss.mjs";
import type { ServerConfig } from "../config/config.ts";
import {
  bucketsOf,
  fileOf,
  newStore,
  put,
  set,
  snapshotOf,
} from "../maintenance/etcd-snapshot.test.support.ts";
import { memberConfig, startContext, startSingle } from "../server.test.support.ts";
import { maybeConvertRestored } from "./etcdutl-restore.ts";

const ID = parseNodeId("1");
const LEASE = "00000000000000a1";

let disk: PowerLossModel;

beforeEach(async () => void (disk = await PowerLossModel.start()));
afterEach(() => disk[Symbol.dispose]());

/** Writes a directory as etcdutl does. */
async function restore(dataDir: string, { names = ["main"], edit = {}, entryCount = 0, walDir = "" } = {}) {
  const store = newStore();
  store.leases.grantFlat(LEASE, 600, null, 0);
  for (let second = 0; second < 500; second++) store.leases.advanceClock(1_000);
  put(store, { key: "/a", value: "1", lease: LEASE });
  set(store, "/1/_hidden", "2");
  const cluster = newStore();
  for (const [at, name] of names.entries()) {
    set(cluster, `/0/members/${at + 1}/raftAttributes`, `{"peerURLs":["http://127.0.0.1:${at + 1}"]}`);
    set(cluster, `/0/members/${at + 1}/attributes`, JSON.stringify({ name }));
  }
  const seed = {
    metadata: { nodeId: ID, clusterId: ID },
    meta: { index: names.length + entryCount, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [ID] } },
    state: cluster.freeze().encode({ pause: async () => {} }),
  };
  await seedDataDir({ dataDir, walDir }, seed, nodeFileSystem);
  writeFileSync(pathsOf(dataDir).v3Database, fileOf({ ...bucketsOf(await snapshotOf(store)), ...edit }));
}

const convert = (dataDir: string, options: Partial<ServerConfig> = {}) =>
  maybeConvertRestored(startContext(memberConfig(dataDir, options)));

test("a member serves the keys and leases at higher revisions, after a power loss at any step", async () => {
  await restore(disk.path);
  disk.settle();
  await convert(disk.path);
  expect(disk.durable()).not.toHaveProperty(["member/snap/db"]);

  for (const tree of disk.crashStates()) {
    disk.restore(tree);
    await using server = (await startSingle(memberConfig(disk.path, { walSegmentBytes: 65_536 }))).server;
    expect(server.v3.keys.get("/a")).toMatchObject({ value: "1", modRevision: 1, lease: LEASE });
    expect([server.peek("/1/_hidden"), server.featureLevel, server.etcdIndex > 1e9]).toEqual(["2", 2, true]);
    const leases = server.leases.local;
    expect(leases.remainingSeconds(leases.all()[0]!)).toBeGreaterThan(100);
  }
}, 120_000);

test("members find themselves by name or peer URL, and get one cluster ID", async () => {
  const ids = [];
  for (const [name, port] of [
    ["a", 9],
    ["renamed", 2],
  ] as const) {
    const dataDir = join(disk.path, name);
    await restore(dataDir, { names: ["a", "b"] });
    await expect(convert(dataDir, { initialAdvertisePeerUrls: [] })).rejects.toMatchObject({
      fields: { code: "restored-snapshot-unusable" },
    });
    await convert(dataDir, { name, initialAdvertisePeerUrls: [`http://127.0.0.1:${port}`] });
    const { stable, metadata } = await reopenStorage(pathsOf(dataDir));
    await stable.close();
    ids.push(metadata.nodeId, metadata.clusterId);
  }
  expect([new Set(ids).size, ids[1]]).toEqual([3, ids[3]]);
});

test("a start without etcdutl's --wal-dir changes nothing, and one with it succeeds", async () => {
  const [dataDir, walDir] = [join(disk.path, "data"), join(disk.path, "wal")];
  await restore(dataDir, { walDir });
  const before = disk.visible();
  await expect(convert(dataDir)).rejects.toMatchObject({ fields: { code: "restored-snapshot-unusable" } });
  expect(disk.visible()).toEqual(before);

  await using server = (await startSingle(memberConfig(dataDir, { walDir, walSegmentBytes: 65_536 }))).server;
  expect(server.peek("/1/a")).toBe("1");
});

async function append(term: number, count: number): Promise<void> {
  await restore(disk.path);
  const { stable } = await reopenStorage(pathsOf(disk.path), { segmentSizeBytes: 65_536 });
  const entries = [{ type: EntryType.Normal, term, index: 2, data: null }].slice(0, count);
  await stable.save({
    hardState: { term, vote: NONE, commit: 1 },
    entries,
    snapshot: null,
    mustSync: true,
    isLone: false,
  });
  await stable.close();
}

test.each([
  ["is from a snapshot of etcd", () => restore(disk.path, { edit: { kvMeta: [] } })],
  ["has keys that etcd has changed", () => restore(disk.path, { edit: { key: [] } })],
  ["has a later raft snapshot", () => restore(disk.path, { entryCount: 7 })],
  ["has a later term", () => append(2, 0)],
  ["has a later entry", () => append(1, 1)],
])("a directory that %s is rejected unchanged", async (_, create) => {
  await create();
  const before = disk.visible();
  await expect(startSingle(memberConfig(disk.path))).rejects.toMatchObject({ code: "E_V3_DATA" });
  expect(disk.visible()).toEqual(before);
});
