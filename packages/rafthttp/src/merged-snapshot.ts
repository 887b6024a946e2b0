// Parses the body of POST /raft/snapshot: a big-endian length, an encoded MsgSnap, and the sender's v3
// database. The database is read and discarded.

import type { Message } from "@kv/raft";
import { ByteQueue } from "./byte-queue.ts";
import { TransportError } from "./errors.ts";
import { checkLength, decodeFramedMessage, POST_LIMIT_BYTES } from "./frames.ts";

const LENGTH_BYTES = 8;
/** The largest database that etcd 3 supports. */
const DATABASE_LIMIT_BYTES: number = 8 * 1024 ** 3;

/** Reads one merged snapshot. Call `readMessage` first, then `skipDatabase`. */
export class MergedSnapshotReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #queue = new ByteQueue();
  /** The size of the encoded message, valid after `readMessage`. */
  messageBytes = 0;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** @throws {TransportError} E_FRAME or E_TOO_LARGE. Errors from the body are passed on. */
  async readMessage(): Promise<Message> {
    await this.#fill(LENGTH_BYTES);
    this.messageBytes = checkLength(this.#queue.takeUint64(), POST_LIMIT_BYTES);
    await this.#fill(this.messageBytes);
    return decodeFramedMessage(this.#queue.take(this.messageBytes));
  }

  /** @throws {TransportError} E_TOO_LARGE. Errors from the body are passed on. */
  async skipDatabase(): Promise<void> {
    let skippedBytes = this.#queue.length;
    this.#queue.clear();
    for (;;) {
      const result = await this.#chunks.next();
      if (result.done === true) return;
      skippedBytes += result.value.length;
      if (skippedBytes > DATABASE_LIMIT_BYTES) {
        throw new TransportError("E_TOO_LARGE", `a database is larger than ${DATABASE_LIMIT_BYTES} bytes`);
      }
    }
  }

  async #fill(sizeBytes: number): Promise<void> {
    while (this.#queue.length < sizeBytes) {
      const result = await this.#chunks.next();
      if (result.done === true) throw new TransportError("E_FRAME", "unexpected EOF");
      this.#queue.push(result.value);
    }
  }
}
