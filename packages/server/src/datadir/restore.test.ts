import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { NAMESPACES } from "../cluster/cluster.ts";
import { clusterVersionAt } from "../config/feature-level.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import { memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";
import { encodeBackup } from "../maintenance/backup-format.ts";
import { restoreBackup, type RestoreOptions } from "./restore.ts";

const TIME = "2026-01-02T03:04:05.000Z";
const LEASE = "00000000000000a1";
const THREE = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";

/** A level 1 backup with a previous member, a binary hidden key, a user and a leased key. */
async function backupFile(): Promise<Buffer> {
  const store = new Store({ namespaces: NAMESPACES, now: () => 0n });
  for (const [path, value] of Object.entries({
    "/0/members/1/raftAttributes": '{"peerURLs":["http://127.0.0.1:9"]}',
    [VERSION_PATH]: clusterVersionAt(1),
    "/1/_hidden": "line\nbreak \udcff",
    "/2/users/root": "{}",
  }))
    store.set(path, { dir: false, value, expiration: null, refresh: false });
  store.featureLevel = 1;
  store.leases.grant(LEASE, 600, null);
  const write = {
    op: "set",
    path: "/1/lock",
    value: "",
    ttl: 0,
    lease: LEASE,
    owner: null,
    recursive: false,
  } as const;
  store.transact({ checks: [], reads: [], writes: [write], time: 0n });
  const header = { level: 1, clusterId: "c1", raftIndex: 40, raftTerm: 3, index: store.index, time: TIME };
  const chunks: Uint8Array[] = [];
  for await (const chunk of encodeBackup(header, store.freeze().encode({ pause: async () => {} })))
    chunks.push(chunk);
  return Buffer.concat(chunks);
}

function restore(file: Buffer, options: RestoreOptions) {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < file.length; at += 100) yield file.subarray(at, at + 100);
  }
  return restoreBackup(chunks(), options);
}

async function snapshotIn(dataDir: string): Promise<string> {
  const directory = join(dataDir, "member/snap");
  return readFile(join(directory, (await readdir(directory))[0] ?? ""), "latin1");
}

test("a restored member starts alone with the keys, a higher index, no history and TTLs for leases", async () => {
  await using directory = await temporaryDirectory();
  const summary = await restore(await backupFile(), { dataDir: directory.path, bumpIndex: 1e9 });
  const { server, lines } = await startSingle(memberConfig(directory.path));
  await using _ = server;

  expect(summary).toMatchObject({ index: 1_000_000_005, level: 1, clusterId: server.clusterId });
  expect(server.members().map(({ id }) => id)).toStrictEqual([summary.memberId]);
  expect([server.peek("/1/_hidden"), server.peek("/2/users/root")]).toStrictEqual([
    "line\nbreak \udcff",
    "{}",
  ]);
  expect([server.featureLevel, server.metrics().lastBackupMs]).toStrictEqual([3, Date.parse(TIME)]);
  expect(() => server.do({ ...newRequest("GET", "/1/lock"), wait: true, since: 6 })).toThrow(
    expect.objectContaining({ errorCode: 401 }),
  );
  const { event } = await server.do(newRequest("GET", "/1/lock"));
  expect(Number(event?.node.expiration) / 1e6 - Date.now()).toBeGreaterThan(300_000);
  expect(await snapshotIn(directory.path)).not.toContain(LEASE);
  expect(lines.filter((line) => line.includes("not-a-member"))).toStrictEqual([]);
});

test("members that are restored alike get identical state, and all others get another cluster ID", async () => {
  await using directory = await temporaryDirectory();
  const file = await backupFile();
  let count = 0;
  const member = (options: Partial<RestoreOptions>) =>
    restore(file, {
      dataDir: join(directory.path, `${count++}`),
      name: "a",
      initialCluster: THREE,
      ...options,
    });

  const a = await member({});
  const b = await member({ name: "b", initialCluster: THREE.split(",").toReversed().join(",") });
  expect([b.clusterId, b.memberId === a.memberId]).toStrictEqual([a.clusterId, false]);
  expect(await snapshotIn(join(directory.path, "1"))).toBe(await snapshotIn(join(directory.path, "0")));
  const renamed = { initialCluster: THREE.replace("c=", "d=") };
  for (const options of [{ bumpIndex: 5 }, { level: 0 }, { initialClusterToken: "second" }, renamed])
    expect((await member(options)).clusterId).not.toBe(a.clusterId);
});

test("a directory that was restored as a single member does not start with a cluster's settings", async () => {
  await using directory = await temporaryDirectory();
  await restore(await backupFile(), { dataDir: directory.path });

  await expect(startSingle({ ...memberConfig(directory.path), initialCluster: THREE })).rejects.toMatchObject(
    {
      fields: { code: "restored-as-single-member" },
    },
  );
});

test.each([
  [4, '{"CurrentVersion":"kv4-raw",', `#400,400:${"\xff\n".repeat(200)}`],
  [3, '{"CurrentVersion":"kv3-raw",', `#400,400:${"\xff\n".repeat(200)}`],
  [0, '"CurrentVersion":2}', `"${"\\udcff\\n".repeat(200)}"`],
])("a backup with raw values is restored at level %i in that level's format", async (level, mark, stored) => {
  await using directory = await temporaryDirectory();
  const value = "\udcff\n".repeat(200);
  const store = new Store({ namespaces: NAMESPACES, now: () => 0n });
  store.featureLevel = 4;
  store.set("/1/binary", { dir: false, value, expiration: null, refresh: false });
  const header = { level: 4, clusterId: "c1", raftIndex: 40, raftTerm: 3, index: store.index, time: TIME };
  const file = await buffer(encodeBackup(header, store.freezeRaw().encode({ pause: async () => {} })));

  await restore(file, { dataDir: directory.path, level });

  const snapshot = await snapshotIn(directory.path);
  expect(snapshot).toContain(mark);
  expect(snapshot).toContain(`"Value":${stored},`);
  await using server = (await startSingle(memberConfig(directory.path))).server;
  expect([server.featureLevel, server.peek("/1/binary")]).toStrictEqual([level, value]);
});

test("a backup below level 4 is not restored at that level", async () => {
  await using directory = await temporaryDirectory();

  await expect(restore(await backupFile(), { dataDir: directory.path, level: 4 })).rejects.toThrow(
    "kvctl cluster upgrade",
  );
});

test.each([1, 2, 3])("the setting %i restores a backup of level 1 as the default does", async (level) => {
  await using directory = await temporaryDirectory();
  const options = { name: "a", initialCluster: THREE };
  const file = await backupFile();

  const summary = await restore(file, { ...options, dataDir: join(directory.path, "set"), level });

  expect(summary).toStrictEqual(
    await restore(file, { ...options, dataDir: join(directory.path, "default") }),
  );
});

test("a backup of level 0 is not restored at level 3", async () => {
  await using directory = await temporaryDirectory();
  const header = { level: 0, clusterId: "c1", raftIndex: 40, raftTerm: 3, index: 0, time: TIME };
  const frozen = new Store({ namespaces: NAMESPACES, now: () => 0n }).freeze();
  const file = await buffer(encodeBackup(header, frozen.encode({ pause: async () => {} })));

  await expect(restore(file, { dataDir: directory.path, level: 3 })).rejects.toMatchObject({
    code: "E_OPTION",
  });
});

test("level 0 resets both version marks", async () => {
  await using directory = await temporaryDirectory();
  await restore(await backupFile(), { dataDir: directory.path, level: 0 });
  const snapshot = await snapshotIn(directory.path);
  expect(snapshot).toContain('"Value":"2.3.0"');
  expect(snapshot).toContain('"CurrentVersion":2}');
});

test.each<[string, (file: Buffer) => Buffer, Partial<RestoreOptions>, string]>([
  ["a truncated snapshot", (file) => file.subarray(0, 700), {}, "E_TRUNCATED"],
  ["a missing checksum", (file) => file.subarray(0, -78), {}, "E_TRUNCATED"],
  [
    "a changed value",
    (file) => Buffer.from(file.toString("latin1").replace("break", "brake"), "latin1"),
    {},
    "E_CORRUPT",
  ],
  [
    "invalid JSON",
    (file) => Buffer.from(file.toString("latin1").replace('{"Root"', '["Root"'), "latin1"),
    {},
    "E_CORRUPT",
  ],
  ["an unknown level", (file) => file, { level: 4 }, "E_OPTION"],
  ["a negative bump", (file) => file, { bumpIndex: -1 }, "E_OPTION"],
  ["an unlisted name", (file) => file, { name: "d", initialCluster: THREE }, "E_OPTION"],
  [
    "a duplicate URL",
    (file) => file,
    { name: "a", initialCluster: `${THREE},d=http://127.0.0.1:1` },
    "E_OPTION",
  ],
])("rejects %s and writes nothing", async (_, change, options, code) => {
  await using directory = await temporaryDirectory();
  const restoring = restore(change(await backupFile()), { dataDir: directory.path, ...options });
  await expect(restoring).rejects.toMatchObject({ code });
  expect(await readdir(directory.path)).toStrictEqual([]);
});

test.each(["member/snap/db", "member/snap/1.snap", "member/wal/0.wal", "separate/0.wal", "proxy/cluster"])(
  "does not restore into a directory that has %s",
  async (name) => {
    await using directory = await temporaryDirectory();
    const path = join(directory.path, name);
    await mkdir(join(path, ".."), { recursive: true });
    await writeFile(path, "corrupt");
    const options = { dataDir: directory.path, walDir: join(directory.path, "separate") };
    await expect(restore(await backupFile(), options)).rejects.toMatchObject({ code: "E_EXISTS" });
  },
);
