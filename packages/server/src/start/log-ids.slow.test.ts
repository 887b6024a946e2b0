// Creates a cluster twice in each way, from the same input. The scenarios in testing/test have three members, and `auto`.

import { cpSync, createReadStream, rmSync } from "node:fs";
import { join } from "node:path";
import { backUp, nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, test } from "vitest";
import { unpackRecording } from "../../../../testing/support/etcd3-recordings.mjs";
import type { ServerConfig } from "../config/config.ts";
import { restoreBackup, restoreState } from "../datadir/restore.ts";
import { hasMarker } from "../datadir/markers.ts";
import { loadDatabase } from "../maintenance/etcd-snapshot.ts";
import {
  advanceUntil,
  memberConfig,
  startContext,
  startSingle,
  temporaryDirectory,
} from "../../test/support/server.ts";

const BACKUP = join(import.meta.dirname, "../../fixtures/1.3.0/level-2/kv.backup");
const TAKEOVER = { replaceEtcd3: true, enableV2: true };
const FORCE = { forceNewCluster: true };

async function logIdOf(dataDir: string, options: Partial<ServerConfig> = {}): Promise<string> {
  const member = await startSingle(memberConfig(dataDir, { walSegmentBytes: 65_536, ...options }));
  await using server = member.server;
  await advanceUntil(member, () => server.logId !== null);
  return server.logId!;
}

/** Each way writes the input into `directory`, once, and returns the member's data directory. */
const WAYS: Record<
  string,
  [prepare: (directory: string) => Promise<string> | string, Partial<ServerConfig>?]
> = {
  "a bootstrap": [(directory) => join(directory, "a")],
  "a restore of a backup": [
    async (directory) => {
      await restoreBackup(createReadStream(BACKUP), { dataDir: join(directory, "a") });
      return join(directory, "a");
    },
  ],
  "a restore of etcd's snapshot": [
    async (directory) => {
      const database = loadDatabase(pathsOf(unpackRecording("etcdutl-etcd", directory)[0]).v3Database);
      await restoreState(async () => ({ ...database, sha256: "" }), { dataDir: join(directory, "restored") });
      return join(directory, "restored");
    },
  ],
  "etcdutl on kv's snapshot": [(directory) => unpackRecording("etcdutl-kv", directory)[0]],
  "etcdutl on etcd's snapshot": [(directory) => unpackRecording("etcdutl-etcd", directory)[0], TAKEOVER],
  "a takeover": [(directory) => unpackRecording("etcd-3.5", directory)[0], TAKEOVER],
  "a forced recovery": [
    async (directory) => {
      const [dataDir] = unpackRecording("etcd-3.5", directory);
      await logIdOf(dataDir, TAKEOVER);
      return dataDir;
    },
    FORCE,
  ],
  "a forced recovery from a copy of the WAL": [
    async (directory) => {
      const [source, target] = [join(directory, "a"), join(directory, "copy")];
      await logIdOf(source, { featureLevel: 3, initialFeatureLevel: 3 });
      const options = { fileSystem: nodeFileSystem, random: (bytes: Uint8Array) => bytes.fill(1) };
      await backUp({ source: pathsOf(source), target: pathsOf(target) }, options);
      return target;
    },
    FORCE,
  ],
};

test.for(Object.entries(WAYS))(
  "%s gives a new log ID each time",
  { timeout: 60_000 },
  async ([, [prepare, options]]) => {
    await using directory = await temporaryDirectory();
    const [first, second] = [join(directory.path, "first"), join(directory.path, "second")];
    await nodeFileSystem.makeDirectory(first);
    const dataDir = await prepare(first);
    cpSync(first, second, { recursive: true });

    const ids = [await logIdOf(dataDir, options), await logIdOf(dataDir.replace(first, second), options)];
    expect(new Set(ids).size).toBe(2);
    expect(await logIdOf(dataDir, { ...options, forceNewCluster: false }), "after a restart").toBe(ids[0]);
  },
);

test("a restore removes the log ID that an earlier cluster has left", async () => {
  await using directory = await temporaryDirectory();
  const [dataDir] = unpackRecording("1.3.0-committed", directory.path);
  const context = startContext(memberConfig(dataDir));
  for (const path of [context.paths.snap, context.paths.wal]) rmSync(path, { recursive: true });
  expect(await hasMarker(context, "log-id")).toBe(true);

  await restoreBackup(createReadStream(BACKUP), { dataDir });
  expect(await hasMarker(context, "log-id")).toBe(false);
});
