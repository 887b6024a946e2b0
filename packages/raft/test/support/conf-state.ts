// Encodes a ConfState on its own. On the wire and on disk, it appears only inside a snapshot.

import { Reader } from "../../src/codec/reader.ts";
import { confStateSize, readConfState, writeConfState } from "../../src/codec/records.ts";
import { Writer } from "../../src/codec/writer.ts";
import type { ConfState } from "../../src/types.ts";

export function encodeConfState(state: ConfState): Uint8Array {
  const writer = new Writer(confStateSize(state));
  writeConfState(writer, state);
  return writer.view();
}

export function decodeConfState(bytes: Uint8Array): ConfState {
  return readConfState(new Reader(bytes));
}
