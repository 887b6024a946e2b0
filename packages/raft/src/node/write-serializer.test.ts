import { expect, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { EMPTY_CONF_STATE, type Snapshot } from "../types.ts";
import { TestDisk } from "../../test/support/node-cluster.ts";
import { WriteSerializer } from "./write-serializer.ts";
import type { SaveBatch } from "./interfaces.ts";

const snapshotAt = (index: number): Snapshot => ({
  meta: { index, term: 1, confState: EMPTY_CONF_STATE },
  data: null,
});
const batch = (snapshot: Snapshot | null): SaveBatch => ({
  hardState: { term: 1, vote: parseNodeId("1"), commit: 1 },
  entries: [{ term: 1, index: (snapshot?.meta.index ?? 0) + 1, type: 0, data: null }],
  snapshot,
  mustSync: true,
});

test("a received snapshot waits for the local snapshot write", async () => {
  const stable = new TestDisk();
  const disk = new WriteSerializer(stable);
  await disk.save(batch(null));
  stable.hold();

  const own = disk.saveSnapshot(snapshotAt(1));
  const received = disk.save(batch(snapshotAt(5)));

  expect(stable.batches).toHaveLength(1);
  stable.release();
  await Promise.all([own, received]);
  expect(stable.batches).toHaveLength(2);
  expect(stable.load().snapshot().meta.index).toBe(5);
});

test("saves continue during a local snapshot write", async () => {
  const stable = new TestDisk();
  const disk = new WriteSerializer(stable);
  await disk.save(batch(null));
  stable.hold();

  const own = disk.saveSnapshot(snapshotAt(1));
  const saved = disk.save(batch(null));

  expect(stable.batches).toHaveLength(2);
  stable.release();
  await Promise.all([own, saved]);
  expect(disk.hasSnapshot).toBe(false);
});

test("a failed save also fails the local snapshot that waits for it", async () => {
  const stable = new TestDisk();
  const disk = new WriteSerializer(stable);
  stable.hold();
  const saved = disk.save(batch(null));
  const own = disk.saveSnapshot(snapshotAt(1));

  stable.fail(new Error("EIO"));

  const failed = { status: "rejected", reason: new Error("EIO") };
  expect(await Promise.allSettled([saved, own])).toEqual([failed, failed]);
  expect(disk.hasSnapshot).toBe(false);
});

test("a concurrent save fails an assertion", async () => {
  const stable = new TestDisk();
  const disk = new WriteSerializer(stable);
  stable.hold();
  const first = disk.save(batch(null));

  expect(() => disk.save(batch(null))).toThrow(expect.objectContaining({ code: "E_FATAL" }));

  stable.release();
  await first;
});

test("throws if a storage method returns no promise", async () => {
  const broken = new TestDisk();
  broken.save = () => undefined as unknown as Promise<void>;
  broken.saveSnapshot = () => undefined as unknown as Promise<void>;

  expect(() => new WriteSerializer(broken).save(batch(null))).toThrow("stable.save must return a promise");
  await expect(new WriteSerializer(broken).saveSnapshot(snapshotAt(1))).rejects.toThrow(
    "stable.saveSnapshot must return a promise",
  );
});
