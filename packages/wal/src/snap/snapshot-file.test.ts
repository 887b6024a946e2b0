import { buffer } from "node:stream/consumers";
import { EMPTY_CONF_STATE, parseNodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { crc32c } from "../crc32c.ts";
import { SimulatedDisk } from "../../test/support/simulated-disk.ts";
import {
  decodeSnapshotFile,
  encodeSnapshotFrame,
  encodeSnapshotTail,
  readSnapshotLayout,
} from "./snapshot-file.ts";
import { Snapshotter } from "./snapshotter.ts";

const meta = { index: 7, term: 2, confState: { ...EMPTY_CONF_STATE, voters: [parseNodeId("a")] } };
const state = Buffer.from("the state of a machine");

function wholeFile(isWide: boolean): Buffer {
  const tail = encodeSnapshotTail(meta);
  const crc = crc32c(tail, crc32c(state, 0));
  const { head, trailer } = encodeSnapshotFrame(state.length, tail, crc, isWide);
  return Buffer.concat([head, state, tail, trailer]);
}

/** Decodes a file, or returns null if it is rejected. */
function read(bytes: Uint8Array): unknown {
  try {
    const snapshot = decodeSnapshotFile(bytes);
    return { meta: snapshot.meta, state: Buffer.from(snapshot.data ?? []).toString() };
  } catch {
    return null;
  }
}

test.each([false, true])(
  "never returns wrong data for a bit flip or a truncated file (wide: %s)",
  (isWide) => {
    const whole = wholeFile(isWide);
    const original = read(whole);
    expect(original).toEqual({ meta, state: state.toString() });

    const harmed = Array.from({ length: whole.length * 8 }, (_, bit) => {
      const bytes = Buffer.from(whole);
      bytes[bit >> 3]! ^= 1 << (bit & 7);
      return bytes;
    });
    const cut = Array.from({ length: whole.length }, (_, length) => whole.subarray(0, length));

    for (const bytes of [...harmed, ...cut]) expect([null, original]).toContainEqual(read(bytes));
    expect(cut.map(read)).toEqual(cut.map(() => null));
  },
);

test.each([2 ** 32, 2 ** 35 - 100, 2 ** 35, 2 ** 50])(
  "the header holds a state of %i bytes",
  (stateBytes) => {
    const tail = encodeSnapshotTail(meta);
    const { head, trailer } = encodeSnapshotFrame(stateBytes, tail, 0);

    const layout = readSnapshotLayout(head);

    expect(layout).toMatchObject({ stateStart: head.length, stateBytes });
    expect(layout.contentStart + layout.contentBytes).toBe(head.length + stateBytes + tail.length);
    expect(trailer.length > 0).toBe(stateBytes >= 2 ** 35);
  },
);

test("streams a wide file and verifies its CRC", async () => {
  const [disk, bytes] = [new SimulatedDisk(), wholeFile(true)];
  const snapshotter = new Snapshotter("/snap", { fileSystem: disk });
  disk.overwrite("/snap/1.snap", bytes);
  const { source } = (await snapshotter.load({ lazySnapshot: true }))!;
  expect(await buffer(source!.read())).toEqual(state);

  bytes[20]! ^= 1;
  disk.overwrite("/snap/1.snap", bytes);

  await expect(buffer(source!.read())).rejects.toMatchObject({ code: "E_IO" });
  expect(await snapshotter.load({ lazySnapshot: true })).toBeNull();
});
