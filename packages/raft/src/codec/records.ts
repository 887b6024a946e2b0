// Protobuf encoding of HardState, ConfState and Snapshot. The fields for learners and joint consensus are
// written only if they are set, so a plain ConfState is byte-identical to etcd 2.x's.

import { EMPTY_CONF_STATE, EMPTY_SNAPSHOT, NONE } from "../types.ts";
import type { ConfState, HardState, NodeId, Snapshot, SnapshotMeta } from "../types.ts";
import { Reader } from "./reader.ts";
import { delimitedSize, nodeIdSize, uint64Size } from "./varint.ts";
import { Writer } from "./writer.ts";

/** Returns the encoded size in bytes. */
export function hardStateSize(state: HardState): number {
  return 3 + uint64Size(state.term) + nodeIdSize(state.vote) + uint64Size(state.commit);
}

/** Writes a hard state's fields without a length prefix. */
export function writeHardState(writer: Writer, state: HardState): void {
  writer.uint64(1, state.term);
  writer.nodeId(2, state.vote);
  writer.uint64(3, state.commit);
}

/** Reads a hard state from the rest of the current message. */
function readHardState(reader: Reader): HardState {
  let term = 0;
  let vote: NodeId = NONE;
  let commit = 0;
  while (reader.next()) {
    switch (reader.field) {
      case 1:
        term = reader.uint64();
        break;
      case 2:
        vote = reader.nodeId();
        break;
      case 3:
        commit = reader.uint64();
        break;
      default:
        reader.skip();
    }
  }
  return { term, vote, commit };
}

/** Encodes a hard state into a new buffer. */
export function encodeHardState(state: HardState): Uint8Array {
  const writer = new Writer(hardStateSize(state));
  writeHardState(writer, state);
  return writer.view();
}

/**
 * Decodes a hard state.
 *
 * @throws {RaftError} E_CODEC or E_U64_RANGE.
 */
export function decodeHardState(bytes: Uint8Array): HardState {
  return readHardState(new Reader(bytes));
}

/** Returns the encoded size in bytes. */
export function confStateSize(state: ConfState): number {
  const ids =
    idsSize(state.voters) +
    idsSize(state.learners) +
    idsSize(state.votersOutgoing) +
    idsSize(state.learnersNext);
  return ids + (state.autoLeave ? 2 : 0);
}

/** Writes a configuration's fields without a length prefix. */
export function writeConfState(writer: Writer, state: ConfState): void {
  for (const id of state.voters) writer.nodeId(1, id);
  for (const id of state.learners) writer.nodeId(2, id);
  for (const id of state.votersOutgoing) writer.nodeId(3, id);
  for (const id of state.learnersNext) writer.nodeId(4, id);
  if (state.autoLeave) writer.bool(5, true);
}

/** Reads a configuration from the rest of the current message. Accepts packed and unpacked IDs. */
export function readConfState(reader: Reader): ConfState {
  const voters: NodeId[] = [];
  const learners: NodeId[] = [];
  const votersOutgoing: NodeId[] = [];
  const learnersNext: NodeId[] = [];
  let autoLeave = false;
  while (reader.next()) {
    switch (reader.field) {
      case 1:
        reader.nodeIds(voters);
        break;
      case 2:
        reader.nodeIds(learners);
        break;
      case 3:
        reader.nodeIds(votersOutgoing);
        break;
      case 4:
        reader.nodeIds(learnersNext);
        break;
      case 5:
        autoLeave = reader.bool();
        break;
      default:
        reader.skip();
    }
  }
  return { voters, learners, votersOutgoing, learnersNext, autoLeave };
}

/** Returns the encoded size in bytes. */
export function snapshotSize(snapshot: Snapshot): number {
  const stateBytes = snapshot.source?.sizeBytes ?? snapshot.data?.length ?? null;
  return (stateBytes === null ? 0 : delimitedSize(stateBytes)) + delimitedSize(metaSize(snapshot.meta));
}

/**
 * Writes a snapshot's fields. Null data is omitted; the metadata is always written.
 *
 * @throws {RaftError} E_CODEC if the snapshot has a `source` and the writer does not support sources.
 */
export function writeSnapshot(writer: Writer, snapshot: Snapshot): void {
  const { meta, data, source } = snapshot;
  if (source !== undefined) {
    writer.message(1, source.sizeBytes);
    writer.source(source);
  } else if (data !== null) writer.bytes(1, data);
  writer.message(2, metaSize(meta));
  writer.message(1, confStateSize(meta.confState));
  writeConfState(writer, meta.confState);
  writer.uint64(2, meta.index);
  writer.uint64(3, meta.term);
}

/**
 * Reads a snapshot from the rest of the current message. Its data is a view of the reader's buffer. Returns
 * the shared `EMPTY_SNAPSHOT` if it is empty.
 */
export function readSnapshot(reader: Reader): Snapshot {
  let data: Uint8Array | null = null;
  let meta = EMPTY_SNAPSHOT.meta;
  while (reader.next()) {
    if (reader.field === 1) {
      data = reader.bytes();
    } else if (reader.field === 2) {
      const outer = reader.open();
      meta = readMeta(reader);
      reader.close(outer);
    } else {
      reader.skip();
    }
  }
  return data === null && meta === EMPTY_SNAPSHOT.meta ? EMPTY_SNAPSHOT : { meta, data };
}

/** Encodes a snapshot into a new buffer. */
export function encodeSnapshot(snapshot: Snapshot): Uint8Array {
  const writer = new Writer(snapshotSize(snapshot));
  writeSnapshot(writer, snapshot);
  return writer.view();
}

/**
 * Decodes a snapshot. Its data is a view of `bytes`.
 *
 * @throws {RaftError} E_CODEC or E_U64_RANGE.
 */
export function decodeSnapshot(bytes: Uint8Array): Snapshot {
  return readSnapshot(new Reader(bytes));
}

function metaSize(meta: SnapshotMeta): number {
  return delimitedSize(confStateSize(meta.confState)) + 2 + uint64Size(meta.index) + uint64Size(meta.term);
}

function readMeta(reader: Reader): SnapshotMeta {
  let confState = EMPTY_CONF_STATE;
  let index = 0;
  let term = 0;
  while (reader.next()) {
    switch (reader.field) {
      case 1: {
        const outer = reader.open();
        if (!reader.atEnd) confState = readConfState(reader);
        reader.close(outer);
        break;
      }
      case 2:
        index = reader.uint64();
        break;
      case 3:
        term = reader.uint64();
        break;
      default:
        reader.skip();
    }
  }
  // Share one object for the empty snapshot that almost every message carries.
  const isEmpty = index === 0 && term === 0 && confState === EMPTY_CONF_STATE;
  return isEmpty ? EMPTY_SNAPSHOT.meta : { index, term, confState };
}

function idsSize(ids: readonly NodeId[]): number {
  let size = 0;
  for (const id of ids) size += 1 + nodeIdSize(id);
  return size;
}
