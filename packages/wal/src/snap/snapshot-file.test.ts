import { EMPTY_CONF_STATE, parseNodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { crc32c } from "../crc32c.ts";
import { decodeSnapshotFile, encodeSnapshotHead, encodeSnapshotTail } from "./snapshot-file.ts";

const meta = { index: 7, term: 2, confState: { ...EMPTY_CONF_STATE, voters: [parseNodeId("a")] } };
const state = Buffer.from("the state of a machine");

function wholeFile(): Buffer {
  const tail = encodeSnapshotTail(meta);
  const crc = crc32c(tail, crc32c(state, 0));
  return Buffer.concat([encodeSnapshotHead(state.length, tail, crc), state, tail]);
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

test("never returns wrong data for a bit flip or a truncated file", () => {
  const whole = wholeFile();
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
});
