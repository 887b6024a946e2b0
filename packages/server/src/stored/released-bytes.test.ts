// Replays the data directories of release 1.1.0, and expects the snapshot bytes and state hashes that its own code
// produces. Members of different releases share a cluster at these levels, and compare their hashes.

import { createHash } from "node:crypto";
import { join } from "node:path";
import { nodeFileSystem, pathsOf, reopenStorage } from "@kv/wal";
import { expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { temporaryDirectory } from "../../test/support/server.ts";
import { StoredState } from "./stored-state.ts";

async function digestsOf(dataDir: string): Promise<string[]> {
  const { stable, snapshot, log } = await reopenStorage(pathsOf(dataDir), { fileSystem: nodeFileSystem });
  await stable.close();
  const state = new StoredState(() => 0n);
  if (snapshot !== null) state.restore(snapshot);
  for (const entry of log.entries) state.apply(entry);
  const digests = [];
  for (const stateOnly of [false, true]) {
    const hash = createHash("sha256");
    for await (const chunk of state.store.freeze().encode({ pause: async () => {}, stateOnly }))
      hash.update(chunk);
    digests.push(hash.digest("hex").slice(0, 16));
  }
  return digests;
}

test.for([
  ["1.1.0", "b4816087da19453b", "415d4e0463951d38"],
  ["1.1.0/level-1", "fd3c38631724811e", "163853bc7fa8b7ca"],
  ["1.1.0/restored", "3e9989ff940c66cb", "59431504d41f9eb7"],
] as const)("%s keeps its snapshot bytes and its state hash", async ([fixture, ...expected]) => {
  await using directory = await temporaryDirectory();
  unpackArchive(join(import.meta.dirname, "../../fixtures", fixture, "data.tar.gz"), directory.path);

  expect(await digestsOf(directory.path)).toEqual(expected);
});
