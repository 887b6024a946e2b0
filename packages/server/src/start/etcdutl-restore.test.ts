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
import { inspect } from "../datadir/inspect.ts";
import { convertRestored } from "./etcdutl-restore.ts";

const ID = parseNodeId("1");
const THREE = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`);
const LEASE = "00000000000000a1";

let disk: PowerLossModel;

beforeEach(async () => void (disk = await PowerLossModel.start()));
afterEach(() => disk[Symbol.dispose]());

/** Writes a directory as etcdutl 3.4 and 3.5 do: the members have no names. `own` is a position in `urls`. */
async function restore(
  dataDir: string,
  { urls = THREE.slice(0, 1), own = 0, firstId = 1, edit = {}, entryCount = 0, walDir = "" } = {},
) {
  const store = newStore();
  store.leases.grantFlat(LEASE, 600, null, 0);
  for (let second = 0; second < 500; second++) store.leases.advanceClock(1_000);
  put(store, { key: "/a", value: "1", lease: LEASE });
  set(store, "/1/_hidden", "2");
  const cluster = newStore();
  for (const [at, url] of urls.entries())
    set(cluster, `/0/members/${firstId + at}/raftAttributes`, `{"peerURLs":["${url}"]}`);
  const seed = {
    metadata: { nodeId: parseNodeId(String(firstId + own)), clusterId: ID },
    meta: { index: urls.length + entryCount, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [ID] } },
    state: cluster.freeze().encode({ pause: async () => {} }),
  };
  await seedDataDir({ dataDir, walDir }, seed, nodeFileSystem);
  writeFileSync(pathsOf(dataDir).v3Database, fileOf({ ...bucketsOf(await snapshotOf(store)), ...edit }));
}

async function convert(dataDir: string, options: Partial<ServerConfig> = {}): Promise<void> {
  const context = startContext(memberConfig(dataDir, options));
  const { etcdutlRestore } = await inspect(context);
  if (etcdutlRestore !== null) await convertRestored(etcdutlRestore, context);
}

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

async function identityOf(dataDir: string) {
  const { stable, metadata, snapshot } = await reopenStorage(pathsOf(dataDir));
  await stable.close();
  return { ...metadata, voters: snapshot!.meta.confState.voters };
}

test("three members become the voters of one cluster, with or without their peer URLs in the flags", async () => {
  const members = [];
  for (const [own, url] of THREE.entries()) {
    const dataDir = join(disk.path, String(own));
    await restore(dataDir, { urls: THREE, own });
    await convert(dataDir, { initialAdvertisePeerUrls: own === 0 ? [url] : [] });
    members.push(await identityOf(dataDir));
  }

  const [{ clusterId }, voters] = [members[0]!, members.map(({ nodeId }) => nodeId)];
  expect(new Set(voters).size).toBe(3);
  expect(members).toEqual(voters.map((nodeId) => ({ nodeId, clusterId, voters })));
});

test("a restore with another cluster token shares no ID with the previous one", async () => {
  const ids = [];
  // etcdutl derives its member IDs from --initial-cluster-token, which it does not store.
  for (const firstId of [1, 4]) {
    const dataDir = join(disk.path, String(firstId));
    await restore(dataDir, { urls: THREE, firstId });
    await convert(dataDir, { initialAdvertisePeerUrls: [] });
    const { clusterId, voters } = await identityOf(dataDir);
    ids.push(clusterId, ...voters);
  }

  expect(new Set(ids).size).toBe(8);
});

test("a member keeps its identity after a power loss at any step", async () => {
  await restore(disk.path, { urls: THREE, own: 1 });
  disk.settle();
  await convert(disk.path, { initialAdvertisePeerUrls: [] });
  const states = [...disk.crashStates()];
  const expected = await identityOf(disk.path);

  for (const tree of states) {
    disk.restore(tree);
    await convert(disk.path, { initialAdvertisePeerUrls: [] });
    expect(await identityOf(disk.path)).toEqual(expected);
  }
}, 120_000);

test("a directory that was restored for another member is rejected unchanged", async () => {
  await restore(disk.path, { urls: THREE, own: 1 });
  const before = disk.visible();
  await expect(convert(disk.path, { initialAdvertisePeerUrls: [THREE[2]!] })).rejects.toMatchObject({
    fields: { code: "restored-snapshot-unusable" },
  });
  expect(disk.visible()).toEqual(before);
});

test("a conversion that kvd 1.3 began finds the member by its peer URL", async () => {
  const [fresh, begun] = [join(disk.path, "fresh"), join(disk.path, "begun")];
  for (const dataDir of [fresh, begun]) await restore(dataDir, { urls: THREE, own: 2 });
  const members = THREE.map((url, at) => ({ id: String(at + 1), name: "", peerUrls: [url] }));
  writeFileSync(join(pathsOf(begun).member, "restored-members"), JSON.stringify({ members }));

  await expect(convert(begun, { initialAdvertisePeerUrls: [] })).rejects.toMatchObject({
    fields: { code: "restored-snapshot-unusable" },
  });
  for (const dataDir of [fresh, begun]) await convert(dataDir, { initialAdvertisePeerUrls: [THREE[2]!] });
  expect(await identityOf(begun)).toEqual(await identityOf(fresh));
});

test("a member that etcdutl restored without --initial-cluster does not run as one of three", async () => {
  await restore(disk.path, { urls: ["http://localhost:2380"] });
  const initialCluster = `main=${THREE[0]},b=${THREE[1]},c=${THREE[2]}`;
  await expect(startSingle(memberConfig(disk.path, { initialCluster }))).rejects.toMatchObject({
    fields: { code: "restored-as-single-member" },
  });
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
