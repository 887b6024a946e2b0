// Encodes and decodes the messages that schema.ts describes. Hot path.

import { isUtf8 } from "node:buffer";
import { decodeInvalidUtf8 } from "@kv/http/internal/runtime";
import { binaryOf, BinaryValue, type StoredValue } from "@kv/store/internal";
import { GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import {
  isLarge,
  isObject,
  isVarint,
  itemsOf,
  leaseIdOf,
  leaseNumberOf,
  propertiesOf,
  type Field,
  type Schema,
} from "./schema.ts";
import { FRAME_HEADER_BYTES, Reader, WireError, Writer } from "./wire.ts";

const CHUNK_BYTES = 65_536;
/** Leaves space for the item that completes a chunk. */
const CHUNK_CAPACITY_BYTES = 1.25 * CHUNK_BYTES;
const FRAME_MAX_BYTES = 2 ** 31 - 1;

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

/** Returns a function that encodes many messages in one buffer. See `Writer.take`. */
export function reusableEncoder<T extends object>(
  schema: Schema<T>,
  isMeasuring: boolean,
): (value: Partial<T>) => Uint8Array | number {
  const writer = new Writer(undefined, isMeasuring);
  return (value) => {
    writeFields(writer, schema, value);
    return writer.take();
  };
}

/**
 * Like `encodeFrame`, in chunks. A length precedes its content, so a first pass measures the message and yields null
 * for each chunk. That needs no memory for the whole encoding.
 */
export function* frameChunks(schema: Schema, value: object): Generator<Buffer | null, void, void> {
  const sizes = new Map<object, number>();
  for (const _ of fieldChunks(schema, value, sizes, true)) yield null;
  const sizeBytes = sizes.get(value) ?? 0;
  if (sizeBytes > FRAME_MAX_BYTES)
    throw new V3Error(GrpcStatus.ResourceExhausted, "kv: the response is larger than 2 GiB: set a limit");
  const header = Buffer.alloc(FRAME_HEADER_BYTES);
  header.writeUInt32BE(sizeBytes, 1);
  yield header;
  yield* fieldChunks(schema, value, sizes, false);
}

/** Reads the lengths of large nested messages from `sizes`, and adds this message's. */
function* fieldChunks(
  { fields }: Schema,
  value: object,
  sizes: Map<object, number>,
  isMeasuring: boolean,
): Generator<Buffer, void, void> {
  let writer = new Writer(undefined, isMeasuring);
  let sizeBytes = 0;
  const take = (): Buffer => {
    const chunk = writer.frame().subarray(FRAME_HEADER_BYTES);
    sizeBytes += writer.sizeBytes;
    writer = new Writer(chunk.length < CHUNK_BYTES ? undefined : CHUNK_CAPACITY_BYTES, isMeasuring);
    return chunk;
  };
  for (const field of fields) {
    for (const item of itemsOf(value, field)) {
      if (field.type === "message" && isObject(item) && isLarge(field.schema(), item)) {
        writer.lengthPrefix(field.number, sizes.get(item) ?? 0);
        yield take();
        yield* fieldChunks(field.schema(), item, sizes, isMeasuring);
        sizeBytes += sizes.get(item) ?? 0;
      } else writeField(writer, field, item);
      if (writer.sizeBytes >= CHUNK_BYTES) yield take();
    }
  }
  if (writer.sizeBytes > 0) yield take();
  sizes.set(value, sizeBytes);
}

function writeFields(writer: Writer, { fields, write }: Schema, value: object): void {
  if (write !== undefined) return write(writer, value);
  for (const field of fields) {
    const item = propertiesOf(value)[field.name];
    if (Array.isArray(item)) for (const element of item) writeField(writer, field, element);
    else if (item) writeField(writer, field, item); // every default is falsy
  }
}

function writeField(writer: Writer, field: Field, value: unknown): void {
  const { number } = field;
  if (typeof value === "string") {
    if (field.type === "lease") writer.oneofNumber(number, leaseNumberOf(value));
    else writer.byteString(number, value);
  } else if (typeof value === "number") writer.oneofNumber(number, value < 0 ? BigInt(value) : value);
  else if (typeof value === "bigint") writer.oneofNumber(number, value);
  else if (value instanceof BinaryValue) writer.value(number, value);
  else if (field.type === "bytes" && Buffer.isBuffer(value)) writer.bytes(number, value);
  else if (field.type !== "message") writer.flag(number, value === true);
  else if (isObject(value)) {
    const start = writer.startMessage(number);
    writeFields(writer, field.schema(), value);
    writer.endMessage(start);
  }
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
    const list = field.isRepeated ? propertiesOf(value)[field.name] : null;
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
      else propertiesOf(value)[field.name] = item;
    }
  }
  return value;
}

function readScalar({ type }: Field, reader: Reader): unknown {
  if (type === "bytes" || type === "string") return reader.byteString(textOfBytes);
  if (type === "value") return reader.byteString(valueOfBytes);
  if (type === "bool") return reader.number() !== 0;
  if (type === "lease") return leaseIdOf(reader.long());
  if (type === "long") return BigInt.asIntN(64, reader.long());
  return type === "unsigned" ? reader.long() : reader.signed();
}

/** Decodes a byte string, like the store's `bytesToText` but without an exception for binary data. */
export function textOfBytes(bytes: Buffer): string {
  return isUtf8(bytes) ? bytes.toString("utf8") : decodeInvalidUtf8(bytes);
}

/** Like `textOfBytes`, but a long value that is not UTF-8 stays bytes. */
export function valueOfBytes(bytes: Buffer): StoredValue {
  return isUtf8(bytes) ? bytes.toString("utf8") : (binaryOf(bytes, latin1Of) ?? decodeInvalidUtf8(bytes));
}

function latin1Of(bytes: Buffer): string {
  return bytes.toString("latin1");
}
