// Checks what a power loss leaves of a data directory, through the real file system adapter. The WAL's own tests
// cover torn writes.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { migrateDataDir } from "@kv/wal/internal";
import { afterEach, beforeEach, expect, test } from "vitest";
import { z } from "zod";
import { PowerLossModel } from "../../../../testing/support/power-loss.mjs";
import { newRequest } from "../entries/v2/request.ts";
import { memberConfig, startContext, startSingle } from "../../test/support/server.ts";
import { recordReplacement, updateForceMarker } from "../datadir/markers.ts";
import { StateFile } from "../datadir/state-file.ts";

let disk: PowerLossModel;

beforeEach(async () => void (disk = await PowerLossModel.start()));
afterEach(() => disk[Symbol.dispose]());

test.each([null, "other/wal"])(
  "a new member with --wal-dir %s keeps each acknowledged write",
  async (walDir) => {
    const config = memberConfig(join(disk.path, "new/data"), {
      walDir: walDir && join(disk.path, walDir),
      snapshotCount: 3,
    });
    const { server } = await startSingle(config);
    const trees = [];
    for (const val of ["0", "1", "2", "3", "4"]) {
      await server.do({ ...newRequest("PUT", "/1/key"), val });
      trees.push(disk.durable());
    }
    await server.close();
    expect(disk.durable()).toMatchObject(disk.visible());

    for (const [value, tree] of trees.entries()) {
      disk.restore(tree);
      const restarted = (await startSingle(config)).server;
      const read = await restarted.do(newRequest("QGET", "/1/key"));
      await restarted.close();
      expect(read.event?.node.value).toBe(String(value));
    }
  },
);

test("each change of a state file is atomic and durable", async () => {
  const file = new StateFile(startContext(memberConfig(disk.path)), "state", z.object({ n: z.number() }));

  for (const n of [1, 2]) {
    await file.write({ n });
    expect(disk.durable()["member/state"]).toBe(`{"n":${n}}`);
  }
  await file.remove();

  expect(disk.durable()).toEqual({ member: null });
  const versions = new Set(disk.crashStates().map((state) => state["member/state"]));
  expect(versions).toEqual(new Set([undefined, '{"n":1}', '{"n":2}']));
});

test("the marker of --force-new-cluster is created and removed durably", async () => {
  disk.restore({ member: null });

  for (const forceNewCluster of [true, false]) {
    await updateForceMarker(startContext(memberConfig(disk.path)), forceNewCluster);
    expect(Object.keys(disk.durable())).toHaveLength(forceNewCluster ? 2 : 1);
  }
});

test.for([null, "replace-etcd3.tmp", "replace-etcd3"])(
  "the marker of --replace-etcd3 becomes durable if a killed process has left %s",
  async (leftover) => {
    disk.restore({ member: null });
    if (leftover !== null) await writeFile(join(disk.path, "member", leftover), "{}");

    await recordReplacement(startContext(memberConfig(disk.path)));

    expect(Object.keys(disk.durable())).toEqual(["member", "member/replace-etcd3"]);
  },
);

test("the directories of etcd 2.0.0 move durably, and no power loss loses them", async () => {
  disk.restore({ snap: null, "snap/1.snap": "snapshot", wal: null, "wal/0.wal": "segment" });

  await migrateDataDir(disk.path, nodeFileSystem);

  expect(disk.durable()).toEqual(disk.visible());
  for (const state of disk.crashStates())
    expect(Object.values(state)).toEqual(expect.arrayContaining(["snapshot", "segment"]));
});
