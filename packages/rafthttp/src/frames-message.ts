// The codec of the message stream. Each frame is a big-endian uint64 length and an encoded message.

import type { Message } from "@kv/raft";
import { messageSize, writeMessage, type Writer } from "@kv/raft/internal";
import { ByteQueue } from "./byte-queue.ts";
import {
  checkLength,
  decodeFramedMessage,
  LINK_HEARTBEAT,
  STREAM_LOST_HEARTBEAT,
  writeUint64,
  type FrameDecoder,
  type FrameEncoder,
} from "./frames.ts";

const LENGTH_BYTES = 8;
const NOT_KNOWN = -1;

/** Decodes a message stream. */
export class MessageDecoder implements FrameDecoder {
  frameSizeBytes = 0;

  readonly #queue = new ByteQueue();
  #sizeBytes = NOT_KNOWN;

  push(chunk: Uint8Array): void {
    this.#queue.push(chunk);
  }

  next(): Message | null {
    if (this.#sizeBytes === NOT_KNOWN) {
      if (this.#queue.length < LENGTH_BYTES) return null;
      this.#sizeBytes = checkLength(this.#queue.takeUint64());
    }
    if (this.#queue.length < this.#sizeBytes) return null;
    const bytes = this.#queue.take(this.#sizeBytes);
    this.frameSizeBytes = LENGTH_BYTES + this.#sizeBytes;
    this.#sizeBytes = NOT_KNOWN;
    return decodeFramedMessage(bytes);
  }
}

/** Encodes a message stream. */
export class MessageEncoder implements FrameEncoder {
  readonly sendingType = "message";
  readonly #isStreamLost: () => boolean;

  /** `isStreamLost` returns whether the next link heartbeat reports the opposite stream as lost. */
  constructor(isStreamLost: () => boolean = () => false) {
    this.#isStreamLost = isStreamLost;
  }

  write(writer: Writer, message: Message): void {
    writeUint64(writer, messageSize(message));
    writeMessage(writer, message);
  }

  writeLinkHeartbeat(writer: Writer): void {
    this.write(writer, this.#isStreamLost() ? STREAM_LOST_HEARTBEAT : LINK_HEARTBEAT);
  }
}
