import { EntryType, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { createStorage } from "@kv/wal/internal";
import { rm, writeFile } from "node:fs/promises";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import type { ServerConfig } from "../config/config.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { restoreBackup } from "../datadir/restore.ts";
import { createServer } from "../server.ts";
import { ManualClock, memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";

const FIXTURES = join(import.meta.dirname, "../../fixtures");
const INITIAL = { initialFeatureLevel: 3 } as const;
const UNSET = { initialFeatureLevel: undefined, initialClusterState: undefined } as const;

/** A single member becomes ready only after it has raised the level. */
async function levelAfterStart(dataDir: string, options: Partial<ServerConfig>): Promise<number> {
  await using server = (await startSingle(memberConfig(dataDir, options))).server;
  return server.featureLevel;
}

/** Creates data whose level is still pending, with these fields in its marker. */
async function createWithoutElection(dataDir: string, fields: object): Promise<void> {
  const deps = { logger: silentLogger, clock: new ManualClock() };
  await using server = await createServer(memberConfig(dataDir, INITIAL), deps);
  await writeFile(
    join(dataDir, "member/initial-level"),
    JSON.stringify({ clusterId: server.clusterId, ...fields }),
  );
}

test.for([
  [{ mode: "new" }, UNSET, 4],
  [{ mode: "new" }, { initialFeatureLevel: 0 }, 0],
  [{}, { ...UNSET, featureLevel: 3 }, 3],
  [{}, UNSET, 0], // the marker of kv 1.5
] as const)(
  "after a first start without an election, the marker %j and %j give level %i",
  async ([fields, options, level]) => {
    await using directory = await temporaryDirectory();
    await createWithoutElection(directory.path, fields);

    expect(await levelAfterStart(directory.path, options)).toBe(level);
  },
);

test.for([
  [{}, 4],
  [{ initialFeatureLevel: 0, featureLevel: 3 }, 3],
  [{ initialFeatureLevel: 0 }, 0],
  [{ featureLevel: 0 }, 0],
  [{ etcd3Peers: true }, 0],
] as const)("new data with %j has level %i, and keeps it without a setting", async ([options, level]) => {
  await using directory = await temporaryDirectory();
  expect(await levelAfterStart(directory.path, { ...UNSET, ...options })).toBe(level);

  const { etcd3Peers = false } = options as Partial<ServerConfig>;
  expect(await levelAfterStart(directory.path, { ...UNSET, etcd3Peers })).toBe(level);
});

test.for([
  { featureLevel: 1 },
  { featureLevel: 2 },
  { initialFeatureLevel: 1 },
  { initialFeatureLevel: 2 },
  { initialFeatureLevel: 3 },
  { featureLevel: 3 },
] as const)("for new data, %j means level 4", async (options) => {
  await using directory = await temporaryDirectory();
  expect(await levelAfterStart(directory.path, { ...UNSET, ...options })).toBe(4);
});

test.for([0, 3] as const)(
  "existing data of level %i reaches level 4 only with that setting",
  async (level) => {
    await using directory = await temporaryDirectory();
    const levelWith = (options: Partial<ServerConfig>) =>
      levelAfterStart(directory.path, { ...UNSET, ...options });
    await levelWith({ initialFeatureLevel: 0, featureLevel: level });

    expect(await levelWith({ initialFeatureLevel: 4 })).toBe(level);
    for (const featureLevel of [1, 2, 3] as const) expect(await levelWith({ featureLevel })).toBe(3);
    expect(await levelWith({ forceNewCluster: true })).toBe(3);
    expect(await levelWith({ featureLevel: 4 })).toBe(4);
    expect(await levelWith({ featureLevel: 3, forceNewCluster: true })).toBe(4);
  },
);

test.for([
  ["a016240", 0],
  ["1.0.0", 0],
  ["1.1.0/level-1", 3],
  ["1.3.0/level-2", 3],
] as const)("the data of %s is served at level %i", async ([release, level]) => {
  await using directory = await temporaryDirectory();
  unpackArchive(join(FIXTURES, release, "data.tar.gz"), directory.path);

  expect(await levelAfterStart(directory.path, UNSET)).toBe(level);
});

test("a backup keeps its level if it is restored in place of a cluster with an initial level", async () => {
  await using directory = await temporaryDirectory();
  expect(await levelAfterStart(directory.path, INITIAL)).toBe(4);
  for (const name of ["wal", "snap"]) await rm(join(directory.path, "member", name), { recursive: true });
  const backup = createReadStream(join(FIXTURES, "1.1.0/level-1/kv.backup"));
  await restoreBackup(backup, { dataDir: directory.path, level: 0 });

  expect(await levelAfterStart(directory.path, INITIAL)).toBe(0);
});

/** Writes the data of a member that crashed between storing level 1 and saving a snapshot. */
async function writeLevelEntry(dataDir: string): Promise<void> {
  const id = parseNodeId("a");
  const metadata = { nodeId: id, clusterId: id };
  const { stable } = await createStorage(pathsOf(dataDir), { fileSystem: nodeFileSystem, metadata });
  const data = encodeRequest({ ...newRequest("PUT", VERSION_PATH), val: "100.1.0" });
  const entries = [{ type: EntryType.Normal, term: 1, index: 1, data }];
  const hardState = { term: 1, vote: id, commit: 0 };
  await stable.save({ hardState, entries, snapshot: null, mustSync: true });
  await stable.close();
}

describe("auto with only an initial level", () => {
  const deps = { logger: silentLogger, clock: new ManualClock(), onWaiting: () => {} };
  const open = (dataDir: string, options: Partial<ServerConfig> = {}) =>
    createServer(memberConfig(dataDir, { ...INITIAL, initialClusterState: "auto", ...options }), deps);

  test.for([false, true])("leaves data of level 0 alone (forceNewCluster: %s)", async (forceNewCluster) => {
    await using directory = await temporaryDirectory();
    unpackArchive(join(FIXTURES, "1.0.0/data.tar.gz"), directory.path);

    await expect(open(directory.path, { forceNewCluster })).rejects.toThrow(
      "cannot use data of feature level 0",
    );

    expect(await levelAfterStart(directory.path, {})).toBe(0);
  });

  test("leaves a pending level alone if etcd may be among the founders", async () => {
    await using directory = await temporaryDirectory();
    await createWithoutElection(directory.path, { mode: "new" });

    await expect(open(directory.path)).rejects.toThrow("cannot use data of feature level 0");
  });

  test("opens data of level 0 once featureLevel is 3", async () => {
    await using directory = await temporaryDirectory();
    unpackArchive(join(FIXTURES, "1.0.0/data.tar.gz"), directory.path);

    await expect(
      open(directory.path, { featureLevel: 3 }).then((server) => server.close()),
    ).resolves.toBeUndefined();
  });

  test.for<[string, (dataDir: string) => Promise<unknown>]>([
    ["only in the WAL", writeLevelEntry],
    ["from an earlier start", (dataDir) => levelAfterStart(dataDir, { featureLevel: 3 })],
    [
      "in a snapshot",
      (dataDir) => restoreBackup(createReadStream(join(FIXTURES, "1.1.0/level-1/kv.backup")), { dataDir }),
    ],
    ["still pending", (dataDir) => createWithoutElection(dataDir, { mode: "auto" })],
  ])("opens data whose level is %s", async ([, create]) => {
    await using directory = await temporaryDirectory();
    await create(directory.path);

    await expect(open(directory.path).then((server) => server.close())).resolves.toBeUndefined();
  });
});
