// Framing shared by both stream types: big-endian lengths and raft records, decoded incrementally and encoded
// in batches.

import { Message, MessageType, NONE } from "@kv/raft";
import { decodeMessage } from "@kv/raft/codec";
import type { Writer } from "@kv/raft/internal";
import { TransportError } from "./errors.ts";
import type { SendingType } from "./stats.ts";

/** The maximum size of one message or entry on a stream. A larger length indicates corruption. */
export const MESSAGE_LIMIT_BYTES: number = 512 * 1024 * 1024;

/**
 * The maximum size of a POSTed message that is buffered, as a snapshot is without `spoolSnapshot`.
 */
export const POST_LIMIT_BYTES: number = 4 * 1024 * 1024 * 1024;

/** The two stream types, named as in their URL paths. */
export type StreamKind = "msgapp" | "message";

/** Decodes the bytes of one stream into messages, wherever the chunk boundaries fall. */
export interface FrameDecoder {
  /** Buffers a chunk without copying it, until its frames have been decoded. */
  push(chunk: Uint8Array): void;
  /**
   * Returns the next message, which may be a link heartbeat, or null if it has not fully arrived. Its bytes
   * are never modified afterwards, but its entries may share a `buffer` with other entries.
   *
   * @throws {TransportError} E_FRAME or E_TOO_LARGE. The caller must then close the stream.
   */
  next(): Message | null;
  /** The wire size of the message that `next` last returned. */
  readonly frameSizeBytes: number;
}

/** Encodes the messages of one stream. */
export interface FrameEncoder {
  readonly sendingType: SendingType;
  write(writer: Writer, message: Message): void;
  writeLinkHeartbeat(writer: Writer): void;
}

/** Keeps an idle stream alive. It is never passed to raft. */
export const LINK_HEARTBEAT: Message = new Message(MessageType.Heartbeat);

/** A link heartbeat that also tells a kv peer that its message stream to this member is not arriving. */
export const STREAM_LOST_HEARTBEAT: Message = Object.assign(new Message(MessageType.Heartbeat), {
  reject: true,
});

/**
 * Whether a message is a heartbeat without sender or recipient. The encoding varies: etcd 3.4 adds two bytes.
 */
export function isLinkHeartbeat(message: Message): boolean {
  return message.type === MessageType.Heartbeat && message.to === NONE && message.from === NONE;
}

const uint64Bytes = new Uint8Array(8);
const uint64View = new DataView(uint64Bytes.buffer);

/** Writes a non-negative safe integer as a big-endian uint64. */
export function writeUint64(writer: Writer, value: number): void {
  uint64View.setUint32(0, Math.floor(value / 0x1_0000_0000));
  uint64View.setUint32(4, value >>> 0);
  writer.raw(uint64Bytes);
}

/**
 * Returns `sizeBytes` if it is within the limit.
 *
 * @throws {TransportError} E_TOO_LARGE
 */
export function checkLength(sizeBytes: number, limitBytes: number = MESSAGE_LIMIT_BYTES): number {
  if (sizeBytes > limitBytes) {
    throw new TransportError(
      "E_TOO_LARGE",
      `frame length ${sizeBytes} exceeds the limit of ${limitBytes} bytes`,
    );
  }
  return sizeBytes;
}

/**
 * Decodes the message in a frame.
 *
 * @throws {TransportError} E_FRAME if the bytes are not a valid message.
 */
export function decodeFramedMessage(bytes: Uint8Array): Message {
  try {
    return decodeMessage(bytes);
  } catch (cause) {
    throw new TransportError("E_FRAME", "failed to decode raft message in frame", { cause });
  }
}
