// Tests that snapshots are streamed, and which files a member keeps.

import { createHash } from "node:crypto";
import { readdirSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { parseNodeId } from "@kv/raft";
import { openStorage } from "@kv/wal";
import { expect, test } from "vitest";
import { linesOf, PATIENT, Site } from "./cluster.test.support.ts";

const MIB = 1024 * 1024;

/** Has a snapshot of 16 MiB, and records what it restores. */
class Bulk {
  readonly restored = createHash("sha256");
  largestBufferBytes = 0;
  apply(): number {
    return 0;
  }
  async *snapshot(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 16; i++) yield Buffer.alloc(MIB, i);
  }
  async restoreStream(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) {
      this.restored.update(chunk);
      this.largestBufferBytes = Math.max(this.largestBufferBytes, chunk.buffer.byteLength);
    }
  }
}

test("a joining member restores the leader's snapshot without a buffer that holds all of it", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b"]);
  const { a } = await site.startAll({ a: members.a }, { machine: new Bulk() });
  await a.replica.node.takeSnapshot();
  await site.stopAll();
  // A restarted leader has only the entries after its snapshot.
  await site.startAll({ a: members.a }, { machine: new Bulk(), snapshotEntries: 1_000 });
  const machine = new Bulk();

  await linesOf(await site.start("b", members, { machine, join: true }));

  const expected = createHash("sha256");
  for await (const chunk of machine.snapshot()) expected.update(chunk);
  expect(machine.restored.digest("hex")).toBe(expected.digest("hex"));
  expect(machine.largestBufferBytes).toBeLessThan(8 * MIB);
});

test("a member keeps two snapshots, and starts from the older one if the newer one is corrupt", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  const { a } = await site.startAll(members, { snapshotEntries: 1_000 });
  for (const line of ["b", "c", "d"]) {
    await a.replica.propose(line, PATIENT);
    await a.replica.node.takeSnapshot();
  }
  await site.stopAll();
  const dir = join(site.root, "a/member/snap");
  const names = readdirSync(dir).toSorted();

  truncateSync(join(dir, names.at(-1)!), 40);

  expect(names).toHaveLength(2);
  expect(await linesOf(await site.start("a", members))).toEqual(["a", "b", "c", "d"]);
});

test("the storage purges the WAL up to the older snapshot, and no further", async () => {
  const { root } = new Site();
  const nodeId = parseNodeId("a");
  const retention = { maxSnapshots: 2, maxSegments: 1, keepsFallback: true };
  const options = { nodeId, clusterId: nodeId, segmentSizeBytes: 4_096, ...retention };
  const { stable, memory } = await openStorage(root, options);
  const { confState } = memory.snapshot().meta;
  const firstSegmentStart = (): number =>
    Number.parseInt(readdirSync(join(root, "member/wal")).toSorted()[0]!.split("-")[1]!, 16);
  const starts = [];

  // Each entry fills a segment.
  for (let index = 1; index <= 30; index++) {
    const entries = [{ type: 0, term: 1, index, data: new Uint8Array(5_000) }] as const;
    const hardState = { term: 1, vote: nodeId, commit: index };
    await stable.save({ hardState, entries, snapshot: null, mustSync: true });
    if (index % 10 !== 0) continue;
    await stable.saveSnapshot({ meta: { index, term: 1, confState }, data: Uint8Array.of(1) });
    starts.push(firstSegmentStart());
  }
  await stable.close();

  expect(starts).toEqual([0, 9, 19]);
});
