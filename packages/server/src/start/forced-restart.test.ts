// --force-new-cluster on WALs that running members wrote.

import { cp, readdir, truncate } from "node:fs/promises";
import { join } from "node:path";
import { backUp, nodeFileSystem, pathsOf, type FileSystem } from "@kv/wal";
import { expect, test } from "vitest";
import { newRequest } from "../entries/v2/request.ts";
import { createServer } from "../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  startSingle,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../../test/support/server.ts";

/** Wraps `files` to report the size of a file at each fsync. */
function measured(files: FileSystem, onSynced: (sizeBytes: number) => void): FileSystem {
  return {
    ...files,
    open: async (path, mode, permissions) => {
      const file = await files.open(path, mode, permissions);
      let end = 0;
      const written = (position: number, length: number): void => {
        end = Math.max(end, position + length);
      };
      return {
        read: (target, position) => file.read(target, position),
        truncate: (sizeBytes) => file.truncate(sizeBytes),
        close: () => file.close(),
        writeSync(source, length, position) {
          written(position, length);
          return file.writeSync(source, length, position);
        },
        write(source, length, position) {
          written(position, length);
          return file.write(source, length, position);
        },
        datasyncSync() {
          file.datasyncSync();
          onSynced(end);
        },
        async datasync() {
          const before = end;
          await file.datasync();
          onSynced(before);
        },
      };
    },
  };
}

function random(bytes: Uint8Array<ArrayBuffer>): Uint8Array {
  return crypto.getRandomValues(bytes);
}

test("restores the keys from a backup of a cluster whose only member was removed", async () => {
  await using directory = await temporaryDirectory();
  const [before, after] = [join(directory.path, "before"), join(directory.path, "after")];
  const { server, clock } = await startSingle(memberConfig(before));
  const write = newRequest("PUT", "/1/a");
  write.val = "kept";
  await server.do(write);
  await server.removeMember(server.id);
  clock.advance(1_000);
  await server.stopped;
  await backUp({ source: pathsOf(before), target: pathsOf(after) }, { fileSystem: nodeFileSystem, random });

  // It resolves once the member leads.
  const again = await startSingle(memberConfig(after, { forceNewCluster: true }));

  expect(again.server.peek("/1/a")).toBe("kept");
  expect(again.server.members().map(({ id }) => id)).toEqual([again.server.id]);
  await again.server.close();
});

// A power loss leaves only the fsynced part of the WAL. That part ends with the last write, before the hard
// state that marks it committed.
test("a single member that is forced at every start keeps acknowledged writes across a power loss", async () => {
  await using directory = await temporaryDirectory();
  const [before, after] = [join(directory.path, "before"), join(directory.path, "after")];
  const first = await startSingle(memberConfig(before));
  await first.server.close();
  let syncedBytes = 0;
  const [clock, disk] = [new ManualClock(), new StoppableDisk()];
  const logger = rememberingLogger([]);
  const server = await createServer(memberConfig(before, { forceNewCluster: true }), {
    logger,
    clock,
    fileSystem: measured(disk.fileSystem, (sizeBytes) => (syncedBytes = sizeBytes)),
  });
  await advanceUntil({ clock, disk }, () => server.readiness.isReady);
  const write = newRequest("PUT", "/1/a");
  write.val = "acknowledged";

  await server.do(write);

  const leftBytes = syncedBytes;
  await server.close();
  await cp(before, after, { recursive: true });
  const log = join(after, "member", "wal");
  const segments = (await readdir(log)).filter((name) => name.endsWith(".wal"));
  await truncate(join(log, segments.toSorted().at(-1) ?? ""), leftBytes);
  const again = await startSingle(memberConfig(after, { forceNewCluster: true }));
  expect(again.server.peek("/1/a")).toBe("acknowledged");
  await again.server.close();
});
