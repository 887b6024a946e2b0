// The codec of the append stream (etcd's msgappv2). Most appends continue where the previous one ended, so
// both ends track (term, index) for the lifetime of the stream and omit the message header.
//
//   0                                                    link heartbeat
//   1  u64 n  n × (u64 length, entry)  u64 commit        MsgApp that continues at (term, index)
//   2  u64 length, message                               any MsgApp; sets (term, index)
//
// Integers are big-endian. Type 1 is allowed if the message's `term` and `logTerm` equal the tracked term, and its
// `index` the tracked index. It advances that index by n. An entry with an unexpected index closes the stream.

import { Message, MessageType, type Entry, type NodeId } from "@kv/raft";
import { decodeEntry } from "@kv/raft/codec";
import { Slab, entrySize, messageSize, writeEntry, writeMessage, type Writer } from "@kv/raft/internal";
import { ByteQueue } from "./byte-queue.ts";
import { TransportError } from "./errors.ts";
import {
  checkLength,
  decodeFramedMessage,
  LINK_HEARTBEAT,
  writeUint64,
  type FrameDecoder,
  type FrameEncoder,
} from "./frames.ts";

const KIND_LINK_HEARTBEAT = 0;
const KIND_APPEND = 1;
const KIND_MESSAGE = 2;
const APPEND_PREFIX = Uint8Array.of(KIND_APPEND);
const MESSAGE_PREFIX = Uint8Array.of(KIND_MESSAGE);

const KIND_BYTES = 1;
const UINT64_BYTES = 8;

// The field that the decoder expects next.
const State = {
  Kind: 0,
  Count: 1,
  EntryLength: 2,
  Entry: 3,
  Commit: 4,
  MessageLength: 5,
  Message: 6,
} as const;
type State = (typeof State)[keyof typeof State];

/**
 * Allocates entries only. They leave the raft log in roughly arrival order, so whole slabs are freed. All
 * streams share it, so that a flapping stream does not leave a partly used slab behind on each reconnect.
 */
const slab = new Slab();

/** Decodes an append stream. */
export class MsgappV2Decoder implements FrameDecoder {
  frameSizeBytes = 0;

  readonly #queue = new ByteQueue();
  readonly #server: NodeId;
  readonly #dialler: NodeId;
  #term = 0;
  #index = 0;
  #state: State = State.Kind;
  #wantedBytes = KIND_BYTES;
  #sizeBytes = 0;
  #remainingCount = 0;
  #entries: Entry[] = [];

  /** `server` is the member that serves the stream and sends. `dialler` requested it and receives. */
  constructor(server: NodeId, dialler: NodeId) {
    this.#server = server;
    this.#dialler = dialler;
  }

  push(chunk: Uint8Array): void {
    this.#queue.push(chunk);
  }

  next(): Message | null {
    while (this.#queue.length >= this.#wantedBytes) {
      this.#sizeBytes += this.#wantedBytes;
      const message = this.#step();
      if (message === null) continue;
      this.frameSizeBytes = this.#sizeBytes;
      this.#sizeBytes = 0;
      return message;
    }
    return null;
  }

  // Consumes one fully buffered field. Returns null if the message is still incomplete.
  #step(): Message | null {
    const queue = this.#queue;
    if (this.#state === State.Kind) return this.#readKind(queue.takeUint8());
    if (this.#state === State.Count) return this.#readCount(queue.takeUint64());
    if (this.#state === State.EntryLength)
      return this.#wait(State.Entry, this.#checkSize(queue.takeUint64()));
    if (this.#state === State.Entry) return this.#readEntry();
    if (this.#state === State.Commit) return this.#readAppend(queue.takeUint64());
    if (this.#state === State.MessageLength)
      return this.#wait(State.Message, this.#checkSize(queue.takeUint64()));
    return this.#readMessage(queue.take(this.#wantedBytes));
  }

  #wait(state: State, wantedBytes: number): null {
    this.#state = state;
    this.#wantedBytes = wantedBytes;
    return null;
  }

  #waitForEntry(): null {
    return this.#wait(this.#remainingCount > 0 ? State.EntryLength : State.Commit, UINT64_BYTES);
  }

  // The limit applies to the whole frame: the bytes read so far plus the announced ones.
  #checkSize(announcedBytes: number): number {
    checkLength(this.#sizeBytes + announcedBytes);
    return announcedBytes;
  }

  #readKind(kind: number): Message | null {
    switch (kind) {
      case KIND_LINK_HEARTBEAT:
        return LINK_HEARTBEAT;
      case KIND_APPEND:
        return this.#wait(State.Count, UINT64_BYTES);
      case KIND_MESSAGE:
        return this.#wait(State.MessageLength, UINT64_BYTES);
      default:
        throw new TransportError("E_FRAME", `unknown append frame kind ${kind}`);
    }
  }

  #readCount(count: number): null {
    checkLength(count * UINT64_BYTES); // each entry has at least a length field
    this.#remainingCount = count;
    this.#entries = [];
    return this.#waitForEntry();
  }

  #readEntry(): null {
    const bytes = slab.cut(this.#wantedBytes);
    this.#queue.copyInto(bytes);
    const entry = decodeFramedEntry(bytes);
    // The short form carries no index. If the two ends were out of step, the raft log would be corrupted.
    const expected = this.#index + this.#entries.length + 1;
    if (entry.index !== expected) {
      throw new TransportError("E_FRAME", `appended entry has index ${entry.index}, expected ${expected}`);
    }
    this.#entries.push(entry);
    this.#remainingCount--;
    return this.#waitForEntry();
  }

  #readAppend(commit: number): Message {
    if (this.#term === 0) throw new TransportError("E_FRAME", "append stream starts with a short-form frame");
    if (commit > Number.MAX_SAFE_INTEGER)
      throw new TransportError("E_FRAME", `the commit index ${commit} is not below 2^53`);
    const message = new Message(MessageType.App, this.#dialler, this.#server, this.#term);
    message.logTerm = this.#term;
    message.index = this.#index;
    message.entries = this.#entries;
    message.commit = commit;
    this.#index += this.#entries.length;
    this.#entries = [];
    this.#wait(State.Kind, KIND_BYTES);
    return message;
  }

  #readMessage(bytes: Uint8Array): Message {
    const message = decodeFramedMessage(bytes);
    if (message.type !== MessageType.App) {
      throw new TransportError("E_FRAME", `append stream has unexpected message type ${message.type}`);
    }
    this.#term = message.term;
    this.#index = lastIndexOf(message);
    this.#wait(State.Kind, KIND_BYTES);
    return message;
  }
}

/** Encodes an append stream. It accepts only MsgApp and uses the short form whenever that is equivalent. */
export class MsgappV2Encoder implements FrameEncoder {
  readonly sendingType = "msgappv2";
  #term = 0;
  #index = 0;

  write(writer: Writer, message: Message): void {
    const continues =
      message.index === this.#index && message.logTerm === this.#term && message.logTerm === message.term;
    if (continues) {
      this.#writeAppend(writer, message);
      return;
    }
    writer.raw(MESSAGE_PREFIX);
    writeUint64(writer, messageSize(message));
    writeMessage(writer, message);
    this.#term = message.term;
    this.#index = lastIndexOf(message);
  }

  writeLinkHeartbeat(writer: Writer): void {
    writer.raw(Uint8Array.of(KIND_LINK_HEARTBEAT));
  }

  #writeAppend(writer: Writer, message: Message): void {
    const { entries } = message;
    writer.raw(APPEND_PREFIX);
    writeUint64(writer, entries.length);
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      writeUint64(writer, entrySize(entry));
      writeEntry(writer, entry);
    }
    writeUint64(writer, message.commit);
    this.#index += entries.length;
  }
}

function lastIndexOf(message: Message): number {
  const { entries } = message;
  return entries.length === 0 ? message.index : entries[entries.length - 1]!.index;
}

function decodeFramedEntry(bytes: Uint8Array): Entry {
  try {
    return decodeEntry(bytes);
  } catch (cause) {
    throw new TransportError("E_FRAME", "failed to decode entry in frame", { cause });
  }
}
