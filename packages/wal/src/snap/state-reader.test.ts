import { EMPTY_CONF_STATE, type SnapshotSource } from "@kv/raft";
import { encodeSnapshot } from "@kv/raft/codec";
import { Writer } from "@kv/raft/internal";
import { expect, test } from "vitest";
import { crc32c } from "../crc32c.ts";
import { SimulatedDisk, systemError } from "../../test/support/simulated-disk.ts";
import { Snapshotter } from "./snapshotter.ts";

const DIR = "/data/member/snap";
const FILE = `${DIR}/0000000000000002-0000000000000007.snap`;
const META = { index: 7, term: 2, confState: EMPTY_CONF_STATE };

async function saved(state: Uint8Array): Promise<{ disk: SimulatedDisk; source: SnapshotSource }> {
  const disk = new SimulatedDisk();
  const snapshotter = new Snapshotter(DIR, { fileSystem: disk });
  await snapshotter.save(META, state);
  return { disk, source: snapshotter.source(META, state.length) };
}

async function chunksOf(source: SnapshotSource, onChunk: () => void = () => {}): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source.read()) {
    chunks.push(chunk);
    onChunk();
  }
  return chunks;
}

test.each([0, 1, 256 * 1024, 1_000_000])("streams a state of %i bytes", async (sizeBytes) => {
  const state = new Uint8Array(sizeBytes).map((_, i) => i);
  const { source } = await saved(state);

  expect(Buffer.concat(await chunksOf(source)).equals(state)).toBe(true);
  expect(Buffer.concat(await chunksOf(source)).equals(state)).toBe(true);
});

test("finishes reading a file that is removed, but fails later reads", async () => {
  const state = new Uint8Array(1_000_000).fill(3);
  const { disk, source } = await saved(state);

  const chunks = await chunksOf(source, () => disk.files.delete(FILE));

  expect(Buffer.concat(chunks).equals(state)).toBe(true);
  await expect(chunksOf(source)).rejects.toMatchObject({ code: "E_IO", systemCode: "ENOENT" });
});

test("reports a read-ahead error when the next chunk is requested", async () => {
  const { disk, source } = await saved(new Uint8Array(3_000_000).fill(3));
  let readCount = 0;
  disk.beforeOperation = (operation, file) => {
    // Fail after the header and the first chunk.
    if (operation === "read" && ++readCount > 2) throw systemError("EIO", file);
  };
  const chunks = source.read()[Symbol.asyncIterator]();

  expect((await chunks.next()).value).toHaveLength(1024 * 1024);
  await new Promise((resolve) => setImmediate(resolve));

  await expect(chunks.next()).rejects.toMatchObject({ code: "E_IO", systemCode: "EIO" });
});

test("withholds the last chunk of a corrupt file", async () => {
  const { disk, source } = await saved(new Uint8Array(600_000).fill(3));
  const good = Buffer.from(disk.content(FILE));
  for (const offset of [0, 3, 8, 14, 18, 300_000, 600_017, good.length - 1]) {
    const bad = Buffer.from(good);
    bad[offset]! ^= 1;
    disk.overwrite(FILE, bad);
    let readBytes = 0;
    const reading = (async () => {
      for await (const chunk of source.read()) readBytes += chunk.length;
    })();
    await expect(reading, `offset ${offset}`).rejects.toMatchObject({ code: "E_IO" });
    expect(readBytes).toBeLessThan(600_000);
  }
  disk.overwrite(FILE, good.subarray(0, good.length - 1));
  await expect(chunksOf(source)).rejects.toMatchObject({ code: "E_IO" });
});

test("reads an etcd snapshot with minimal varints", async () => {
  const state = new Uint8Array(300).fill(9);
  const content = encodeSnapshot({ meta: META, data: state });
  const writer = new Writer();
  writer.uint64(1, crc32c(content, 0));
  writer.bytes(2, content);
  const disk = new SimulatedDisk();
  disk.overwrite(FILE, writer.take());

  const chunks = await chunksOf(new Snapshotter(DIR, { fileSystem: disk }).source(META, state.length));

  expect(Buffer.concat(chunks).equals(state)).toBe(true);
});
