// The snapshot check of `kvd --check-config`. kvd's check-config.test.ts compares the other checks with a start.

import { globSync, statSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { EMPTY_CONF_STATE, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { createStorage } from "@kv/wal/internal";
import { Snapshotter } from "@kv/wal/snap";
import { expect, test } from "vitest";
import { memberConfig, startContext, temporaryDirectory } from "../../test/support/server.ts";
import { recordTakeover, TAKEOVER_RECORD_BYTES } from "../auth/accounts/takeover-record.ts";
import { newStore } from "../cluster/cluster.ts";
import { checkDataDir } from "./preflight.ts";

/** The size of the chunks in which a snapshot is read. */
const CHUNK_BYTES = 1024 * 1024;
const FILE = { dir: false, expiration: null, refresh: false };
const MTLS_REQUIRED = { fields: { code: "takeover-mtls-required" } };

/** Returns the state of a cluster that took over etcd 3, with a value of `paddingBytes` before that record. */
function takenOverState(paddingBytes: number): Promise<Buffer> {
  const store = newStore();
  store.set("/0/a", { ...FILE, value: "x".repeat(paddingBytes) });
  recordTakeover(store, null);
  // Evicts the record's event from the history, where a search would find its path again.
  for (let n = 0; n < 1_000; n++) store.set("/1/b", { ...FILE, value: "" });
  return buffer(store.freeze().encode({ pause: () => Promise.resolve() }));
}

async function createMember(dataDir: string, state: Buffer): Promise<void> {
  const [paths, id, fileSystem] = [pathsOf(dataDir), parseNodeId("a"), nodeFileSystem];
  const { stable } = await createStorage(paths, { fileSystem, metadata: { nodeId: id, clusterId: id } });
  await stable.close();
  await new Snapshotter(paths.snap, { fileSystem }).save(
    { index: 1, term: 1, confState: EMPTY_CONF_STATE },
    state,
  );
}

function checkWithoutMtls(dataDir: string): Promise<unknown> {
  const config = memberConfig(dataDir, { missingCertAuth: "--client-cert-auth" });
  return checkDataDir(config, startContext(config));
}

test("finds the takeover record wherever a chunk boundary splits it", async () => {
  const { length } = TAKEOVER_RECORD_BYTES;
  const unpaddedOffset = (await takenOverState(0)).indexOf(TAKEOVER_RECORD_BYTES);

  for (const splitAt of [0, 1, length >> 1, length - 1, length]) {
    await using directory = await temporaryDirectory();
    const state = await takenOverState(CHUNK_BYTES - splitAt - unpaddedOffset);
    expect(state.lastIndexOf(TAKEOVER_RECORD_BYTES)).toBe(CHUNK_BYTES - splitAt);
    await createMember(directory.path, state);

    await expect(checkWithoutMtls(directory.path)).rejects.toMatchObject(MTLS_REQUIRED);
  }
});

test.each([
  ["a snapshot that the member is still writing", "0000000000000001-0000000000000002.snap.tmp"],
  ["a corrupt snapshot", "0000000000000001-0000000000000002.snap"],
])("changes no file in a directory with %s", async (_name, file) => {
  await using directory = await temporaryDirectory();
  await createMember(directory.path, await takenOverState(0));
  await writeFile(join(pathsOf(directory.path).snap, file), "incomplete");
  const files = (): unknown =>
    globSync("**", { cwd: directory.path }).map((name) => [
      name,
      statSync(join(directory.path, name)).mtimeMs,
    ]);
  const before = files();

  await expect(checkWithoutMtls(directory.path)).rejects.toMatchObject(MTLS_REQUIRED);

  expect(files()).toEqual(before);
});
