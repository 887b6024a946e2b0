// Converts directories that etcdutl 3.5 has restored from a snapshot of kv.

import { join } from "node:path";
import { EntryType } from "@kv/raft";
import { nodeFileSystem, pathsOf, reopenStorage, Wal } from "@kv/wal";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  RECORDED_PEER_URLS as URLS,
  unpackRecording,
} from "../../../../testing/support/etcd3-recordings.mjs";
import { PowerLossModel } from "../../../../testing/support/power-loss.mjs";
import type { ServerConfig } from "../config/config.ts";
import { isUnused } from "../datadir/etcdutl-files.ts";
import { inspect } from "../datadir/inspect.ts";
import { memberConfig, startContext, startSingle } from "../../test/support/server.ts";
import { convertRestored } from "./etcdutl-restore.ts";

const SMALL_WAL = { walSegmentBytes: 65_536 };
const UNUSABLE = { fields: { code: "restored-snapshot-unusable" } };

let disk: PowerLossModel;

beforeEach(async () => void (disk = await PowerLossModel.start()));
afterEach(() => disk[Symbol.dispose]());

const unpack = (name: string): string[] => unpackRecording(name, join(disk.path, name));

/** `peerUrl` is the value of --initial-advertise-peer-urls. */
async function convert(dataDir: string, peerUrl?: string): Promise<void> {
  const context = startContext(memberConfig(dataDir, { initialAdvertisePeerUrls: peerUrl ? [peerUrl] : [] }));
  const { etcdutlRestore } = await inspect(context);
  if (etcdutlRestore !== null) await convertRestored(etcdutlRestore, context);
}

async function expectSnapshotServed(dataDir: string, options: Partial<ServerConfig> = {}): Promise<void> {
  await using server = (await startSingle(memberConfig(dataDir, { ...SMALL_WAL, ...options }))).server;
  const [lease] = server.leases.local.all();
  expect(server.v3.keys.get("/a")).toMatchObject({ value: "1", version: 1, lease: lease!.id });
  expect([server.peek("/1/_hidden"), server.featureLevel, server.etcdIndex > 1e9]).toEqual(["2", 3, true]);
  // The snapshot was taken ten seconds after the grant.
  expect(server.leases.local.remainingSeconds(lease!)).toBeGreaterThan(595);
}

async function identityOf(dataDir: string) {
  const { stable, metadata, snapshot } = await reopenStorage(pathsOf(dataDir));
  await stable.close();
  return { ...metadata, voters: snapshot!.meta.confState.voters };
}

test("a member serves the keys and leases at higher revisions, after a power loss at any step", async () => {
  const [dataDir] = unpack("etcdutl-kv");
  disk.settle();
  await convert(dataDir!);
  expect(Object.keys(disk.durable()).filter((name) => name.endsWith("/db"))).toEqual([]);

  for (const tree of disk.crashStates()) {
    disk.restore(tree);
    await expectSnapshotServed(dataDir!);
  }
}, 120_000);

test("three members become the voters of one cluster, with or without their peer URLs in the flags", async () => {
  const members = [];
  for (const [at, dataDir] of unpack("etcdutl-kv-three").entries()) {
    await convert(dataDir, at === 0 ? URLS[0] : undefined);
    members.push(await identityOf(dataDir));
  }

  const [{ clusterId, voters }, ids] = [members[0]!, members.map(({ nodeId }) => nodeId)];
  expect([new Set(ids).size, new Set(voters)]).toEqual([3, new Set(ids)]);
  expect(members).toEqual(ids.map((nodeId) => ({ nodeId, clusterId, voters })));
});

test("a restore with another cluster token shares no ID with the previous one", async () => {
  const ids = [];
  for (const [dataDir] of ["etcdutl-kv-three", "etcdutl-kv-other-token"].map(unpack)) {
    await convert(dataDir!);
    const { clusterId, voters } = await identityOf(dataDir!);
    ids.push(clusterId, ...voters);
  }

  expect(new Set(ids).size).toBe(8);
});

test("a member keeps its identity after a power loss at any step", async () => {
  const dataDir = unpack("etcdutl-kv-three")[1]!;
  disk.settle();
  await convert(dataDir);
  const states = [...disk.crashStates()];
  const expected = await identityOf(dataDir);

  for (const tree of states) {
    disk.restore(tree);
    await convert(dataDir);
    expect(await identityOf(dataDir)).toEqual(expected);
  }
}, 120_000);

test("a directory that was restored for another member is rejected unchanged", async () => {
  const dataDir = unpack("etcdutl-kv-three")[1]!;
  const before = disk.visible();
  await expect(convert(dataDir, URLS[2])).rejects.toMatchObject(UNUSABLE);
  expect(disk.visible()).toEqual(before);
});

test("a conversion that kvd 1.3 began is finished", () =>
  expectSnapshotServed(unpack("1.3.0-converting")[0]!));

test("a conversion that kvd 1.3 began finds the member by its peer URL", async () => {
  const [fresh, begun] = ["etcdutl-kv-three", "1.3.0-converting-three"].map((name) => unpack(name)[2]!);

  await expect(convert(begun!)).rejects.toMatchObject(UNUSABLE);
  for (const dataDir of [fresh!, begun!]) await convert(dataDir, URLS[2]);
  expect(await identityOf(begun!)).toEqual(await identityOf(fresh!));
});

test("a member that etcdutl restored without --initial-cluster does not run as one of three", async () => {
  const initialCluster = "main=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
  const config = memberConfig(unpack("etcdutl-kv-default")[0]!, { initialCluster });

  await expect(startSingle(config)).rejects.toMatchObject({ fields: { code: "restored-as-single-member" } });
});

test("a start without etcdutl's --wal-dir changes nothing, and one with it succeeds", async () => {
  const dataDir = unpack("etcdutl-kv-wal-dir")[0]!;
  const before = disk.visible();
  await expect(convert(dataDir)).rejects.toMatchObject(UNUSABLE);
  expect(disk.visible()).toEqual(before);

  await expectSnapshotServed(dataDir, { walDir: join(dataDir, "../wal") });
});

test("a directory that a server has used since its inspection is not converted", async () => {
  const context = startContext(memberConfig(unpack("etcdutl-kv")[0]!));
  const { etcdutlRestore } = await inspect(context);
  unpackRecording("etcd-on-kv-snapshot", join(disk.path, "etcdutl-kv"));
  const before = disk.visible();

  await expect(convertRestored(etcdutlRestore!, context)).rejects.toMatchObject({ code: "E_EXISTS" });
  expect(disk.visible()).toEqual(before);
});

test.for([
  { record: "an entry in the snapshot's term", term: 1, hasEntry: true },
  { record: "a higher term", term: 2, hasEntry: false },
])("a directory counts as used once its WAL has $record", async ({ term, hasEntry }) => {
  const context = startContext(memberConfig(unpack("etcdutl-kv")[0]!));
  const { positions } = (await inspect(context)).etcdutlRestore!;
  const at = positions[0]!;
  const entry = { type: EntryType.Normal, term, index: at.index + 1, data: Buffer.from("write") };
  expect(await isUnused(positions, context)).toBe(true);

  const wal = await Wal.open(context.paths.wal, { fileSystem: nodeFileSystem, at });
  const { hardState } = await wal.readAll();
  await wal.save({ ...hardState, term }, hasEntry ? [entry] : [], true);
  await wal.close();

  expect(await isUnused(positions, context)).toBe(false);
});
