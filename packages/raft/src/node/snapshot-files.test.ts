// Tests chunked snapshots and `snapshotFiles`.

import { expect, onTestFinished, test } from "vitest";
import { Message, MessageType } from "../message.ts";
import { EMPTY_CONF_STATE, type SnapshotMeta, type SnapshotSource } from "../types.ts";
import { bytes, Cluster, readAll, TestDisk, text, type Member } from "../../test/support/node-cluster.ts";
import { WriteSerializer } from "./write-serializer.ts";
import type { SnapshotRequest } from "./create-snapshot.ts";
import type { SnapshotFiles } from "./interfaces.ts";

/** In-memory snapshot files shared by all members. */
class TestFiles implements SnapshotFiles {
  readonly states = new Map<number, string>();

  async save({ index }: SnapshotMeta, state: AsyncIterable<Uint8Array>): Promise<void> {
    let whole = "";
    for await (const chunk of state) whole += text(chunk);
    this.states.set(index, whole);
  }

  source({ index }: SnapshotMeta, sizeBytes: number): SnapshotSource {
    const read = async function* (this: TestFiles): AsyncGenerator<Uint8Array> {
      const state = await Promise.resolve(this.states.get(index));
      if (state === undefined) throw new Error("the file was removed");
      yield bytes(state);
    };
    return { sizeBytes, read: read.bind(this) };
  }
}

async function* inChunks(...chunks: string[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield await Promise.resolve(bytes(chunk));
}

async function* failing(): AsyncGenerator<Uint8Array> {
  yield bytes("half");
  throw await Promise.resolve(new Error("no more"));
}

function metaAt(index: number): SnapshotMeta {
  return { index, term: 1, confState: EMPTY_CONF_STATE };
}

async function cluster(size: number, files?: SnapshotFiles): Promise<Cluster> {
  const group = new Cluster(size, files === undefined ? {} : { snapshotFiles: files });
  onTestFinished(() => group.stop());
  return group;
}

function requestOf({ node }: Member): Omit<SnapshotRequest, "data"> {
  return { index: node.appliedIndex, confState: node.appliedConfState, keepEntries: 0 };
}

test("a lagging follower gets the state from a file, even if the first file was removed", async () => {
  const files = new TestFiles();
  const three = await cluster(3, files);
  const leader = await three.elect();
  const late = three.member("3");
  three.cut(late);
  for (const state of ["old", "new"]) {
    leader.node.submit(bytes(state));
    await three.settle();
    await leader.node.createSnapshot({ ...requestOf(leader), data: inChunks(state) });
    if (state === "old") {
      three.heal();
      files.states.clear();
      await three.tick(1);
      expect(leader.sent.find(({ snapshot }) => snapshot.source !== undefined)?.snapshot.data).toBeNull();
      expect(late.machine.restored).toEqual([]);
      three.cut(late);
    }
  }

  three.heal();
  await three.tick(4);
  leader.node.submit(bytes("more"));
  await three.tick(2);

  expect(late.machine.restored.map(({ data }) => text(data))).toEqual(["new"]);
  expect(late.machine.values).toEqual(["more"]);
  // The follower has stored the received snapshot on its own disk.
  three.cut(leader);
  await three.elect("3");
  expect(late.disk.load().snapshot().data).toEqual(bytes("new"));
});

test("the snapshot policy replaces an unreadable file once, also if nothing was applied since", async () => {
  const files = new TestFiles();
  const [errors, unreadable]: [unknown[], number[]] = [[], []];
  let takenCount = 0;
  const take = (): Uint8Array => bytes(`state ${++takenCount}`);
  const snapshots = { take, onError: (error: unknown) => errors.push(error), keepEntries: 0, keepBytes: 0 };
  const three = new Cluster(3, { snapshotFiles: files, snapshots });
  onTestFinished(() => three.stop());
  const leader = await three.elect();
  leader.node.on("snapshotUnreadable", ({ index }) => unreadable.push(index));
  const late = three.member("3");
  three.cut(late);
  leader.node.submit(bytes("a"));
  await three.settle();
  const request = requestOf(leader);
  await leader.node.createSnapshot({ ...request, data: inChunks("lost") });
  takenCount = 0;
  files.states.clear();

  three.heal();
  await three.tick(4);

  expect(late.machine.restored.map(({ meta, data }) => [meta.index, text(data)])).toEqual([
    [request.index, "state 1"],
  ]);
  expect([takenCount, unreadable, errors]).toEqual([1, [request.index], []]);
  await expect(leader.node.createSnapshot({ ...request, data: bytes("again") })).rejects.toMatchObject({
    code: "E_SNAP_OUT_OF_DATE",
  });
});

test("a snapshot from the leader can be written again at its index", async () => {
  const files = new TestFiles();
  const disk = new WriteSerializer(new TestDisk());
  const snapshot = { meta: metaAt(5), data: bytes("received") };
  await disk.save({
    hardState: null,
    entries: [],
    snapshot,
    mustSync: true,
  });

  await disk.streamSnapshot(files, metaAt(5), inChunks("again"));

  expect(files.states.get(5)).toBe("again");
});

test("without snapshotFiles, buffers a chunked state and keeps it in memory", async () => {
  const three = await cluster(3);
  const leader = await three.elect();
  const late = three.member("3");
  three.cut(late);
  leader.node.submit(bytes("a"));
  await three.settle();
  const request = requestOf(leader);

  const created = leader.node.createSnapshot({ ...request, data: inChunks("sta", "te") });
  await expect(leader.node.createSnapshot({ ...request, data: bytes("other") })).rejects.toMatchObject({
    code: "E_BUSY",
  });
  await created;
  three.heal();
  await three.tick(3);

  expect(leader.disk.snapshots.map(({ data }) => text(data))).toEqual(["state"]);
  expect(late.machine.restored.map(({ data }) => text(data))).toEqual(["state"]);
});

test("stopping while chunks are buffered cancels the snapshot without failing the node", async () => {
  const one = await cluster(1);
  const leader = await one.elect();
  const held = Promise.withResolvers<Uint8Array>();
  const slow = async function* (): AsyncGenerator<Uint8Array> {
    yield await held.promise;
  };

  const created = leader.node.createSnapshot({ ...requestOf(leader), data: slow() });
  await leader.node.stop();
  held.resolve(bytes("state"));

  await expect(created).rejects.toMatchObject({ code: "E_STOPPED" });
  expect(leader.fatal).toEqual([]);
  expect(leader.disk.snapshots).toEqual([]);
});

test.each([true, false])(
  "a producer error aborts the snapshot without failing the node (with files: %s)",
  async (hasFiles) => {
    const one = await cluster(1, hasFiles ? new TestFiles() : undefined);
    const leader = await one.elect();
    const request = requestOf(leader);

    await expect(leader.node.createSnapshot({ ...request, data: failing() })).rejects.toThrow("no more");

    expect(leader.fatal).toEqual([]);
    await leader.node.createSnapshot({ ...request, data: inChunks("whole") });
    expect(leader.node.status().firstIndex).toBe(request.index + 1);
  },
);

async function* inText(): AsyncGenerator<Uint8Array> {
  yield await Promise.resolve("state" as unknown as Uint8Array);
}

async function* inOneBuffer(): AsyncGenerator<Uint8Array> {
  const buffer = bytes("sta");
  yield await Promise.resolve(buffer);
  buffer.set(bytes("te!"));
  yield buffer;
}

test.each([true, false])(
  "a string chunk aborts the snapshot without failing the node (with files: %s)",
  async (hasFiles) => {
    const one = await cluster(1, hasFiles ? new TestFiles() : undefined);
    const leader = await one.elect();

    const created = leader.node.createSnapshot({ ...requestOf(leader), data: inText() });

    await expect(created).rejects.toMatchObject({ code: "E_CONFIG" });
    expect(leader.fatal).toEqual([]);
    expect(leader.disk.snapshots).toEqual([]);
  },
);

test("without snapshotFiles, copies chunks that share a buffer", async () => {
  const one = await cluster(1);
  const leader = await one.elect();

  await leader.node.createSnapshot({ ...requestOf(leader), data: inOneBuffer() });

  expect(leader.disk.snapshots.map(({ data }) => text(data))).toEqual(["state!"]);
});

test("a failed file write is fatal", async () => {
  const files = new TestFiles();
  files.save = () => Promise.reject(new Error("no space left"));
  const one = await cluster(1, files);
  const leader = await one.elect();

  const created = leader.node.createSnapshot({ ...requestOf(leader), data: inChunks("state") });

  await expect(created).rejects.toMatchObject({ code: "E_FATAL" });
  expect(leader.fatal).toHaveLength(1);
});

test("aborts a local snapshot when a newer one arrives from the leader", async () => {
  const disk = new WriteSerializer(new TestDisk());
  const files = new TestFiles();
  const next = Promise.withResolvers<void>();
  let isClosed = false;
  const endless = async function* (): AsyncGenerator<Uint8Array> {
    try {
      for (;;) {
        yield bytes("piece");
        await next.promise;
      }
    } finally {
      isClosed = true;
    }
  };
  const own = disk.streamSnapshot(files, metaAt(4), endless());

  const received = disk.save({
    hardState: null,
    entries: [],
    snapshot: { meta: metaAt(9), data: bytes("theirs") },
    mustSync: true,
  });
  next.resolve();
  await Promise.all([own, received]);

  expect(isClosed).toBe(true);
  expect(files.states.size).toBe(0);
});

test("writes the leader's snapshot even if the local snapshot's producer fails", async () => {
  const stable = new TestDisk();
  const disk = new WriteSerializer(stable);
  const next = Promise.withResolvers<Uint8Array>();
  const broken = async function* (): AsyncGenerator<Uint8Array> {
    yield await next.promise;
  };
  const own = disk.streamSnapshot(new TestFiles(), metaAt(4), broken());

  const received = disk.save({
    hardState: null,
    entries: [],
    snapshot: { meta: metaAt(9), data: bytes("theirs") },
    mustSync: true,
  });
  next.reject(new Error("no more"));

  await expect(own).rejects.toThrow("failed to read the snapshot state");
  await received;
  expect(stable.load().snapshot().meta.index).toBe(9);
});

test("releases the snapshot state from memory after restoring it at startup", async () => {
  const files = new TestFiles();
  const one = await cluster(1);
  const leader = await one.elect();
  const { index } = requestOf(leader);
  await leader.node.createSnapshot({ ...requestOf(leader), data: bytes("state") });
  await one.stop();
  const memory = leader.disk.load();
  files.states.set(index, "state");

  const again = one.start(leader.id, leader.disk, { memory, snapshotFiles: files });

  expect(text(again.machine.restored[0]?.data ?? null)).toBe("state");
  const { data, source } = memory.snapshot();
  expect(data).toBeNull();
  expect(source?.sizeBytes).toBe(5);
  expect(text(await readAll(source!))).toBe("state");
});

test("keepBytes limits retained entries below keepEntries", async () => {
  const one = await cluster(1);
  const leader = await one.elect();
  for (let i = 0; i < 10; i++) leader.node.submit(new Uint8Array(1_000));
  await one.settle();
  const { index, confState } = requestOf(leader);

  await leader.node.createSnapshot({ index, confState, data: bytes("a"), keepEntries: 8, keepBytes: 4_000 });

  expect(leader.node.status().firstIndex).toBe(index - 2);
});

test("retains the entries after a snapshot while it is being sent", async () => {
  const files = new TestFiles();
  const three = await cluster(3, files);
  const leader = await three.elect();
  const late = three.member("3");
  three.cut(late);
  leader.node.submit(bytes("a"));
  await three.settle();
  const first = requestOf(leader);
  await leader.node.createSnapshot({ ...first, data: bytes("first") });
  const arrived = Promise.withResolvers<void>();
  three.holdStates(arrived.promise);
  three.heal();
  await three.tick(2);

  for (const state of ["second", "third"]) {
    leader.node.submit(bytes(state));
    await three.settle();
    await leader.node.createSnapshot({ ...requestOf(leader), data: bytes(state), keepBytes: 100_000 });
  }
  arrived.resolve();
  await three.tick(4);

  expect(late.machine.restored.map(({ data }) => text(data))).toEqual(["first"]);
  expect(late.machine.values).toEqual(["second", "third"]);
});

test("retains the entries after a snapshot while the follower is writing it", async () => {
  const files = new TestFiles();
  const three = await cluster(3, files);
  const leader = await three.elect();
  const late = three.member("3");
  three.cut(late);
  leader.node.submit(bytes("a"));
  await three.settle();
  await leader.node.createSnapshot({ ...requestOf(leader), data: bytes("first") });
  late.disk.hold();
  three.heal();
  await three.tick(2);

  for (const state of ["second", "third"]) {
    leader.node.submit(bytes(state));
    await three.settle();
    await leader.node.createSnapshot({ ...requestOf(leader), data: bytes(state), keepBytes: 100_000 });
  }
  late.disk.release();
  await three.tick(4);

  expect(late.machine.restored.map(({ data }) => text(data))).toEqual(["first"]);
  expect(late.machine.values).toEqual(["second", "third"]);
});

test.each([
  ["claims a spooled snapshot that it installs", 100, false, ["claim"]],
  ["discards a spooled snapshot that is obsolete", 1, false, ["discard"]],
  ["drops a snapshot whose spooled file is gone", 100, true, []],
])("a follower %s", async (_, index, isDiscarded, expected) => {
  const three = await cluster(3, new TestFiles());
  const { node: leader } = await three.elect();
  const { node } = three.member("3");
  await three.settle();
  const calls: string[] = [];
  const spool = {
    isDiscarded: () => isDiscarded,
    claim: () => calls.push("claim"),
    discard: () => calls.push("discard"),
  };
  const message = new Message(MessageType.Snap, node.id, leader.id, leader.term);
  const meta = { index, term: leader.term, confState: leader.appliedConfState };
  message.snapshot = { meta, data: bytes("[]"), source: { sizeBytes: 2, read: () => inChunks("[]"), spool } };
  three.cut(three.member("3"));

  node.step(message);
  await three.settle();

  expect(calls).toEqual(expected);
  expect(node.appliedIndex === 100).toBe(calls.includes("claim"));
});
