// Protobuf codec for ONCE entries, which wrap another entry together with its tag. The format is in
// docs/internals/disk-format.md. Hot path.

import { RaftError } from "@kv/raft";
import { Reader, Slab, Writer } from "@kv/raft/internal";
import { hasMethod } from "../txn/txn-codec.ts";
import type { OnceTag } from "./once-tag.ts";

const TAG_FIELD = 102;
const ENTRY_FIELD = 103;

/** Field 2 with the text "ONCE". */
const METHOD = Uint8Array.of(0x12, 4, 0x4f, 0x4e, 0x43, 0x45);

/** Scratch space. It is replaced after a larger tag than this, so that it does not stay large. */
const SCRATCH_BYTES = 64 * 1024;
let [head, fields] = [new Writer(), new Writer()];
const slab = new Slab();

/** Reports whether an entry is a ONCE entry, without decoding it. */
export function isOnceEntry(bytes: Uint8Array): boolean {
  return hasMethod(bytes, METHOD);
}

/** Wraps the encoded `entry` of a request, under the same request ID. */
export function encodeOnce(
  id: { idHigh: number; idLow: number },
  tag: OnceTag,
  entry: Uint8Array,
): Uint8Array {
  head.reset();
  fields.reset();
  fields.string(1, tag.session);
  fields.uint64(2, tag.number);
  fields.uint64(3, tag.firstPending);
  if (tag.since !== null) fields.uint64(4, tag.since);
  if (tag.user !== null) fields.string(5, tag.user);
  fields.uint64(6, tag.headSum);
  if (tag.bodySum !== null) fields.uint64(7, tag.bodySum);
  fields.bool(8, tag.completes);
  if (tag.checkCount !== null) fields.uint64(9, tag.checkCount);
  for (const path of tag.reads) fields.string(10, path);
  if (tag.response !== null) fields.string(11, tag.response);
  head.uint64Halves(1, id.idHigh, id.idLow);
  head.raw(METHOD);
  head.bytes(TAG_FIELD, fields.view());
  head.message(ENTRY_FIELD, entry.length);
  const bytes = slab.cut(head.length + entry.length);
  bytes.set(head.view());
  bytes.set(entry, head.length);
  if (head.length > SCRATCH_BYTES) [head, fields] = [new Writer(), new Writer()];
  return bytes;
}

/** Returns a view of the wrapped entry. @throws {RaftError} `E_CODEC` if there is none. */
export function wrappedEntryOf(bytes: Uint8Array): Uint8Array {
  return fieldOf(bytes, ENTRY_FIELD).bytes();
}

/** @throws {RaftError} `E_CODEC` if the entry is malformed. */
export function decodeOnceTag(bytes: Uint8Array): OnceTag {
  const reader = fieldOf(bytes, TAG_FIELD);
  const tag: { -readonly [K in keyof OnceTag]: OnceTag[K] } & { reads: string[] } = {
    session: "",
    number: 0,
    firstPending: 0,
    since: null,
    user: null,
    headSum: 0,
    bodySum: null,
    completes: false,
    checkCount: null,
    reads: [],
    response: null,
  };
  reader.open();
  while (reader.next()) {
    if (reader.field === 1) tag.session = reader.string();
    else if (reader.field === 2) tag.number = reader.uint64();
    else if (reader.field === 3) tag.firstPending = reader.uint64();
    else if (reader.field === 4) tag.since = reader.uint64();
    else if (reader.field === 5) tag.user = reader.string();
    else if (reader.field === 6) tag.headSum = reader.uint64();
    else if (reader.field === 7) tag.bodySum = reader.uint64();
    else if (reader.field === 8) tag.completes = reader.bool();
    else if (reader.field === 9) tag.checkCount = reader.uint64();
    else if (reader.field === 10) tag.reads.push(reader.string());
    else if (reader.field === 11) tag.response = reader.string();
    else reader.skip();
  }
  return tag;
}

/** Returns a reader at a field. */
function fieldOf(bytes: Uint8Array, field: number): Reader {
  const reader = new Reader(bytes);
  while (reader.next()) {
    if (reader.field === field) return reader;
    reader.skip();
  }
  throw new RaftError("E_CODEC", `a ONCE entry has no field ${field}`);
}
