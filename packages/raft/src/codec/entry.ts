// Protobuf encoding of log entries, byte-identical to etcd's.

import { RaftError } from "../errors.ts";
import { EntryType, type Entry } from "../types.ts";
import { Reader } from "./reader.ts";
import { delimitedSize, uint64Size } from "./varint.ts";
import { Writer } from "./writer.ts";

/** The size of the type field: a one-byte tag and a one-byte value. */
const TYPE_SIZE = 2;

/** Returns the encoded size in bytes, which the message and apply limits count. */
export function entrySize(entry: Entry): number {
  const size = TYPE_SIZE + 1 + uint64Size(entry.term) + 1 + uint64Size(entry.index);
  return entry.data === null ? size : size + delimitedSize(entry.data.length);
}

/** Writes an entry's fields. Null data is omitted, but empty data is written. */
export function writeEntry(writer: Writer, entry: Entry): void {
  writer.uint64(1, entry.type);
  writer.uint64(2, entry.term);
  writer.uint64(3, entry.index);
  if (entry.data !== null) writer.bytes(4, entry.data);
}

/** Reads an entry from the rest of the current message. Its data is a view of the reader's buffer. */
export function readEntry(reader: Reader): Entry {
  let term = 0;
  let index = 0;
  let type: EntryType = EntryType.Normal;
  let data: Uint8Array | null = null;
  while (reader.next()) {
    switch (reader.field) {
      case 1:
        type = entryType(reader.uint64());
        break;
      case 2:
        term = reader.uint64();
        break;
      case 3:
        index = reader.uint64();
        break;
      case 4:
        data = reader.bytes();
        break;
      default:
        reader.skip();
    }
  }
  return { term, index, type, data };
}

/** Encodes an entry into a new buffer. */
export function encodeEntry(entry: Entry): Uint8Array {
  const writer = new Writer(entrySize(entry));
  writeEntry(writer, entry);
  return writer.view();
}

/**
 * Decodes an entry. Its data is a view of `bytes`.
 *
 * @throws {RaftError} E_CODEC or E_U64_RANGE.
 */
export function decodeEntry(bytes: Uint8Array): Entry {
  return readEntry(new Reader(bytes));
}

function entryType(value: number): EntryType {
  switch (value) {
    case EntryType.Normal:
    case EntryType.ConfChange:
    case EntryType.ConfChangeV2:
      return value;
    default:
      throw new RaftError("E_CODEC", `an entry has the unknown type ${value}`);
  }
}
