// Header compression (RFC 7541). The decoder is complete. The encoder writes only literals, so one encoded block
// serves every connection. Hot path.

import type { HttpHeaders } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { check, ConnectionError, Http2Code, NO_BYTES } from "./frames.ts";
import { HeaderField, HeaderList } from "./header-list.ts";
import { STATIC_TABLE } from "./hpack-tables.ts";
import { decodeHuffman } from "./huffman.ts";

/** The default SETTINGS_HEADER_TABLE_SIZE. */
const TABLE_MAX_BYTES = 4_096;

/** Larger integers exceed every limit. */
const INTEGER_MAX_BITS = 28;

const STATIC_FIELDS = STATIC_TABLE.map(([name, value = ""]) => new HeaderField(name, value));

/** Decodes the header blocks of one connection, which must all be decoded, in order. */
export class HpackDecoder {
  /** The dynamic table, newest entry last. */
  readonly #table: HeaderField[] = [];
  /** Invariant: it is the sum of the entries' sizes, so it is 0 exactly if the table is empty. */
  #tableBytes = 0;
  #tableLimitBytes = TABLE_MAX_BYTES;
  #bytes: Buffer = NO_BYTES;
  #at = 0;
  #end = 0;

  /** The result does not retain `bytes`. @throws {ConnectionError} If the block is malformed. */
  decode(bytes: Buffer, start: number, end: number): HeaderList {
    const list = new HeaderList();
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    while (this.#at < end) {
      const first = bytes[this.#at]!;
      if (first >= 0x80) list.add(this.#entry(this.#integer(0x7f)));
      else if (first >= 0x40) list.add(this.#insert(this.#literal(0x3f)));
      else if (first >= 0x20) this.#resize(this.#integer(0x1f), list);
      else list.add(this.#literal(0x0f));
    }
    this.#bytes = NO_BYTES;
    return list;
  }

  #entry(index: number): HeaderField {
    const age = index - STATIC_FIELDS.length;
    check(index > 0 && age <= this.#table.length, Http2Code.Compression, "a header index is invalid");
    return age > 0 ? this.#table[this.#table.length - age]! : STATIC_FIELDS[index - 1]!;
  }

  #literal(indexMask: number): HeaderField {
    const index = this.#integer(indexMask);
    return new HeaderField(index === 0 ? this.#text() : this.#entry(index).name, this.#text());
  }

  #insert(field: HeaderField): HeaderField {
    this.#table.push(field);
    this.#tableBytes += field.sizeBytes;
    this.#evict();
    return field;
  }

  #resize(sizeBytes: number, list: HeaderList): void {
    const isValid = sizeBytes <= TABLE_MAX_BYTES && list.sizeBytes === 0;
    check(isValid, Http2Code.Compression, "a table size update is invalid");
    this.#tableLimitBytes = sizeBytes;
    this.#evict();
  }

  #evict(): void {
    while (this.#tableBytes > this.#tableLimitBytes) this.#tableBytes -= this.#table.shift()!.sizeBytes;
    assert(
      (this.#tableBytes === 0) === (this.#table.length === 0),
      "the table's size is that of its entries",
    );
  }

  /** Reads an integer that starts in the `mask` bits of the next byte. */
  #integer(mask: number): number {
    let value = this.#bytes[this.#skip(1)]! & mask;
    if (value < mask) return value;
    for (let shift = 0; shift < INTEGER_MAX_BITS; shift += 7) {
      const byte = this.#bytes[this.#skip(1)]!;
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw new ConnectionError(Http2Code.Compression, "an integer in a header block is too large");
  }

  #text(): string {
    const first = this.#at;
    const start = this.#skip(this.#integer(0x7f));
    return this.#bytes[first]! >= 0x80
      ? decodeHuffman(this.#bytes, start, this.#at)
      : this.#bytes.toString("latin1", start, this.#at);
  }

  /** Returns the position of the skipped bytes. */
  #skip(sizeBytes: number): number {
    const start = this.#at;
    check((this.#at += sizeBytes) <= this.#end, Http2Code.Compression, "a header block is truncated");
    return start;
  }
}

/** Encodes fields whose names and values have one character per byte. */
export function encodeHeaders(fields: HttpHeaders): Uint8Array {
  const bytes: number[] = [];
  const pushText = (text: string): void => {
    pushInteger(bytes, text.length, 0x7f);
    for (let at = 0; at < text.length; at++) bytes.push(text.charCodeAt(at));
  };
  for (const [givenName, value] of fields) {
    const name = givenName.toLowerCase();
    const index = 1 + STATIC_FIELDS.findIndex((known) => known.name === name);
    if (STATIC_FIELDS[index - 1]?.value === value) {
      bytes.push(0x80 | index);
      continue;
    }
    pushInteger(bytes, index, 0x0f);
    if (index === 0) pushText(name);
    pushText(value);
  }
  return new Uint8Array(bytes);
}

function pushInteger(bytes: number[], value: number, mask: number): void {
  bytes.push(Math.min(value, mask));
  if (value < mask) return;
  let rest = value - mask;
  for (; rest >= 0x80; rest >>= 7) bytes.push(0x80 | (rest & 0x7f));
  bytes.push(rest);
}
