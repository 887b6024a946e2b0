// Decodes a POSTed message as it arrives, and passes a snapshot's state on to the disk instead of buffering it. Every
// release of etcd and kv encodes a MsgSnap in this order:
//
//   type, to, from, term, … | snapshot length | state length | state | metadata | reject, …, checksum (kv only)
//   '------------------------- head -----------------------'         '---------------- tail ----------------'

import { crc32 } from "node:zlib";
import { MessageType, type Message, type SnapshotMeta, type SnapshotSource } from "@kv/raft";
import { decodeMessage, decodeSnapshot } from "@kv/raft/codec";
import { ByteQueue } from "./byte-queue.ts";
import { TransportError } from "./errors.ts";
import { checkLength, decodeFramedMessage, POST_LIMIT_BYTES } from "./frames.ts";
import { CHECKSUM_BYTES, checksumField } from "./snapshot-body.ts";

/** More than the nine tagged varints of a head can take. */
const HEAD_BYTES = 128;
/** A tail has little more than the member IDs. */
const TAIL_LIMIT_BYTES = 1024 * 1024;
/** The size of each write to the disk. Socket reads are too small to be written one by one. */
const CHUNK_BYTES = 1024 * 1024;

const TYPE_TAG = 0x08;
const SNAPSHOT_TAG = 0x4a;
const STATE_TAG = 0x0a;

/**
 * Stores a snapshot's state, and passes on errors from `state`. Each chunk is overwritten when the next is requested.
 * `meta` may be called after the last one.
 */
export type SpoolSnapshot = (
  state: AsyncIterable<Uint8Array>,
  meta: () => SnapshotMeta,
) => Promise<SnapshotSource>;

/** The offsets in the head of a MsgSnap. */
interface Head {
  readonly snapshotStart: number;
  readonly stateStart: number;
  readonly stateBytes: number;
  readonly metaBytes: number;
}

/** Reads one request body. All methods throw a `TransportError` for malformed input, and pass on the body's errors. */
export class BodyReader {
  /** The number of bytes that have been consumed. */
  position = 0;
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #hasChecksum: boolean;
  readonly #queue = new ByteQueue();

  /** `hasChecksum` says that the message is a snapshot that ends with the checksum field. */
  constructor(chunks: AsyncIterable<Uint8Array>, hasChecksum: boolean = false) {
    this.#hasChecksum = hasChecksum;
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Reads a big-endian uint64. */
  async readLength(): Promise<number> {
    if (!(await this.#fill(8))) throw unexpectedEnd();
    this.position += 8;
    return this.#queue.takeUint64();
  }

  /** Reports whether a snapshot comes next, without consuming it. */
  async isAtSnapshot(): Promise<boolean> {
    if (this.#hasChecksum) return true;
    if (!(await this.#fill(2))) return false;
    const [tag, type] = this.#queue.peek(2);
    return tag === TYPE_TAG && type === MessageType.Snap;
  }

  /** Reads a message of `sizeBytes`, or up to the end of the body if that is null. Without `spool`, it is buffered. */
  async readMessage(sizeBytes: number | null, spool: SpoolSnapshot | undefined): Promise<Message> {
    if (spool === undefined || !(await this.isAtSnapshot()))
      return decodeFramedMessage(await this.#readRest(sizeBytes, POST_LIMIT_BYTES));
    const end = sizeBytes === null ? null : this.position + sizeBytes;
    await this.#fill(Math.min(HEAD_BYTES, sizeBytes ?? HEAD_BYTES));
    const start = this.#queue.peek(Math.min(HEAD_BYTES, sizeBytes ?? HEAD_BYTES, this.#queue.length));
    const head = parseHead(start);
    if (head === null && this.#hasChecksum) throw new TransportError("E_FRAME", "malformed snapshot");
    if (head === null) return this.readMessage(sizeBytes, undefined);
    const decoded: { message?: Message } = {};
    const source = await spool(this.#readState(head, end, decoded), () => decoded.message!.snapshot.meta);
    const message = decoded.message!; // `spool` has read all chunks
    message.snapshot = { meta: message.snapshot.meta, data: null, source };
    return message;
  }

  /** Discards the rest of the body. */
  async skipRest(limitBytes: number): Promise<void> {
    let skippedBytes = 0;
    do {
      checkLength((skippedBytes += this.#queue.length), limitBytes);
      this.#queue.clear();
    } while (await this.#fill(1));
  }

  /** Yields the state, and then verifies the message and stores the rest of it in `decoded`. */
  async *#readState(
    head: Head,
    end: number | null,
    decoded: { message?: Message },
  ): AsyncGenerator<Uint8Array> {
    const start = this.#take(new Uint8Array(head.stateStart));
    const buffer = new Uint8Array(Math.min(CHUNK_BYTES, head.stateBytes));
    let crc = crc32(start);
    for (let leftBytes = head.stateBytes; leftBytes > 0; leftBytes -= CHUNK_BYTES) {
      const chunk = buffer.subarray(0, Math.min(CHUNK_BYTES, leftBytes));
      if (!(await this.#fill(chunk.length))) throw unexpectedEnd();
      crc = crc32(this.#take(chunk), crc);
      yield chunk;
    }
    if (end !== null && end < this.position) throw unexpectedEnd();
    const tail = await this.#readRest(end === null ? null : end - this.position, TAIL_LIMIT_BYTES);
    if (tail.length < head.metaBytes) throw unexpectedEnd();
    if (this.#hasChecksum) {
      const expected = checksumField(crc32(tail.subarray(0, -CHECKSUM_BYTES), crc));
      if (Buffer.compare(expected, tail.subarray(-CHECKSUM_BYTES)) !== 0)
        throw new TransportError("E_FRAME", "snapshot checksum mismatch");
    }
    const fields = Buffer.concat([start.subarray(0, head.snapshotStart), tail.subarray(head.metaBytes)]);
    decoded.message = decodeMessage(fields);
    decoded.message.snapshot = decodeSnapshot(tail.subarray(0, head.metaBytes));
  }

  async #readRest(sizeBytes: number | null, limitBytes: number): Promise<Uint8Array> {
    if (sizeBytes === null) await this.#fill(limitBytes + 1);
    else if (!(await this.#fill(checkLength(sizeBytes, limitBytes)))) throw unexpectedEnd();
    return this.#take(new Uint8Array(sizeBytes ?? checkLength(this.#queue.length, limitBytes)));
  }

  #take(target: Uint8Array): Uint8Array {
    this.#queue.copyInto(target);
    this.position += target.length;
    return target;
  }

  /** Waits until `sizeBytes` are buffered. Returns false if the body ends first. */
  async #fill(sizeBytes: number): Promise<boolean> {
    while (this.#queue.length < sizeBytes) {
      const result = await this.#chunks.next();
      if (result.done === true) return false;
      this.#queue.push(result.value);
    }
    return true;
  }
}

/** Locates the state. Returns null if the message has none, or its fields are in another order. */
function parseHead(bytes: Uint8Array): Head | null {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let scale = 1; at < bytes.length; scale *= 128) {
      const byte = bytes[at++]!;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
    return Number.NaN;
  };
  while (at < bytes.length) {
    const snapshotStart = at;
    const [tag, snapshotBytes] = [varint(), varint()];
    if (tag % 8 === 0) continue; // a varint field
    const snapshotEnd = at + snapshotBytes;
    if (tag !== SNAPSHOT_TAG || varint() !== STATE_TAG) return null;
    const stateBytes = varint();
    const metaBytes = snapshotEnd - at - stateBytes;
    return metaBytes >= 0 ? { snapshotStart, stateStart: at, stateBytes, metaBytes } : null;
  }
  return null;
}

function unexpectedEnd(): TransportError {
  return new TransportError("E_FRAME", "unexpected EOF");
}
