// Encodes and decodes the messages that schema.ts describes. Hot path.

import { isUtf8 } from "node:buffer";
import { textToBytes } from "@kv/store";
import { decodeInvalidUtf8 } from "../../runtime/invalid-utf8.ts";
import { leaseIdOf, leaseNumberOf, type Field, type Schema } from "./schema.ts";
import { Reader, WireError, Writer } from "./wire.ts";

/** What decoding may spend on a message. A message that exceeds a limit is malformed. */
export interface DecodeLimits {
  readonly depth: number;
  /** The number of nested messages and list items. */
  readonly items: number;
}

/** Returns a message in a gRPC frame. Missing properties have their defaults. */
export function encodeFrame<T extends object>(schema: Schema<T>, value: Partial<T>): Buffer {
  const writer = new Writer();
  writeFields(writer, schema, value);
  return writer.frame();
}

/** Writes the fields of a message. */
export function writeFields(writer: Writer, { fields }: Schema, value: object): void {
  for (const field of fields) {
    const item: unknown = Reflect.get(value, field.name);
    if (Array.isArray(item)) for (const element of item) writeField(writer, field, element);
    else if (item) writeField(writer, field, item); // every default is falsy
  }
}

function writeField(writer: Writer, field: Field, value: unknown): void {
  const { number } = field;
  if (typeof value === "string") {
    if (field.type === "lease") writer.oneofNumber(number, leaseNumberOf(value));
    else if (value.isWellFormed()) writer.text(number, value);
    else writer.bytes(number, textToBytes(value));
  } else if (typeof value === "number") writer.oneofNumber(number, value < 0 ? BigInt(value) : value);
  else if (typeof value === "bigint") writer.oneofNumber(number, value);
  else if (field.type !== "message") writer.flag(number, value === true);
  else if (typeof value === "object" && value !== null)
    writer.message(number, () => writeFields(writer, field.schema(), value));
}

/**
 * Decodes a message. The result does not retain `bytes`.
 *
 * @throws {WireError} If the message is malformed.
 */
export function decodeMessage<T extends object>(schema: Schema<T>, bytes: Buffer, limits: DecodeLimits): T {
  return readMessage(schema, new Reader(bytes), limits.depth, { items: limits.items });
}

function readMessage<T extends object>(
  schema: Schema<T>,
  reader: Reader,
  depth: number,
  left: { items: number },
): T {
  if (depth === 0) throw new WireError("the message is nested too deeply");
  const value = schema.empty();
  while (reader.next()) {
    const field = schema.numbered[reader.field];
    if (field === undefined) {
      reader.skip();
      continue;
    }
    const list: unknown = field.isRepeated ? Reflect.get(value, field.name) : null;
    // A list of numbers may be packed into one field.
    const packed = Array.isArray(list) && isVarint(field) && !reader.isVarint ? reader.message() : null;
    if (packed === null) reader.expect(isVarint(field));
    for (let hasMore = packed?.hasMore ?? true; hasMore; hasMore = packed?.hasMore ?? false) {
      if ((list !== null || field.type === "message") && --left.items < 0)
        throw new WireError("the message has too many parts");
      const item =
        field.type === "message"
          ? readMessage(field.schema(), reader.message(), depth - 1, left)
          : readScalar(field, packed ?? reader);
      if (Array.isArray(list)) list.push(item);
      else Reflect.set(value, field.name, item);
    }
  }
  return value;
}

function isVarint({ type }: Field): boolean {
  return type !== "message" && type !== "bytes" && type !== "string";
}

function readScalar({ type }: Field, reader: Reader): unknown {
  if (type === "bytes" || type === "string") return textOfBytes(reader.bytes());
  if (type === "bool") return reader.number() !== 0;
  if (type === "lease") return leaseIdOf(reader.long());
  if (type === "long") return BigInt.asIntN(64, reader.long());
  return type === "unsigned" ? reader.long() : reader.signed();
}

/** Decodes a byte string, like the store's `bytesToText` but without an exception for binary data. */
export function textOfBytes(bytes: Buffer): string {
  return isUtf8(bytes) ? bytes.toString("utf8") : decodeInvalidUtf8(bytes);
}
