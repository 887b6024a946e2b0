// Splits large watch responses into fragments as they arrive, which bounds the memory and time to decode each.
// etcd can do this itself, but takes quadratic time (see cache/backlog.ts).

import { FRAME_HEADER_BYTES, frameLength, Reader, Writer } from "@kv/server/internal/v3";

const FRAGMENT_BYTES = 64 * 1024;
/** A field's tag and length fit in this many bytes. */
const FIELD_PREFIX_BYTES = 11;
/** `WatchResponse.events`, which etcd writes after all other fields. */
const EVENTS_FIELD = 11;
const FRAGMENT_FLAG = new Writer().flag(7, true).frame().subarray(FRAME_HEADER_BYTES);

/** Splits the byte stream of a watch into `WatchResponse` messages. */
export class WatchFrameReader {
  #chunks: Buffer[] = [];
  #sizeBytes = 0;
  #wantedBytes = FRAME_HEADER_BYTES;
  /** How much of the current response has not been returned, or null between responses. */
  #leftBytes: number | null = null;
  /** The current response's fields before its events. Each fragment repeats them. */
  #head: Buffer[] = [];

  /** Adds a chunk and returns the responses and fragments that are now complete. */
  push(chunk: Buffer): readonly Buffer[] {
    this.#chunks.push(chunk);
    this.#sizeBytes += chunk.length;
    if (this.#sizeBytes < this.#wantedBytes) return [];
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks, this.#sizeBytes);
    const messages: Buffer[] = [];
    while (rest.length >= this.#wantedBytes) rest = rest.subarray(this.#read(rest, messages));
    this.#chunks = rest.length === 0 ? [] : [rest];
    this.#sizeBytes = rest.length;
    return messages;
  }

  /** Reads a frame header, a field of the head or a fragment, and returns the number of bytes consumed. */
  #read(bytes: Buffer, messages: Buffer[]): number {
    const left = this.#leftBytes;
    if (left === null) {
      this.#expect(frameLength(bytes) - FRAME_HEADER_BYTES);
      return FRAME_HEADER_BYTES;
    }
    const { end, isHead } = left <= FRAGMENT_BYTES ? { end: left, isHead: false } : nextPart(bytes);
    if (end > bytes.length) {
      this.#wantedBytes = end;
      return 0;
    }
    const part = bytes.subarray(0, end);
    if (end < left) {
      if (isHead) this.#head.push(part);
      else messages.push(Buffer.concat([...this.#head, FRAGMENT_FLAG, part]));
      this.#expect(left - end);
    } else {
      messages.push(this.#head.length === 0 ? part : Buffer.concat([...this.#head.splice(0), part]));
      this.#leftBytes = null;
      this.#wantedBytes = FRAME_HEADER_BYTES;
    }
    return end;
  }

  #expect(leftBytes: number): void {
    this.#leftBytes = leftBytes;
    this.#wantedBytes = Math.min(leftBytes, FRAGMENT_BYTES);
  }
}

/** Finds the end of one field of the head, or of enough events for a fragment. The last event may be incomplete. */
function nextPart(bytes: Buffer): { readonly end: number; readonly isHead: boolean } {
  const reader = new Reader(bytes, 0, Number.POSITIVE_INFINITY);
  reader.next();
  const isHead = reader.field !== EVENTS_FIELD;
  reader.skip();
  if (!isHead) while (reader.offset < FRAGMENT_BYTES - FIELD_PREFIX_BYTES && reader.next()) reader.skip();
  return { end: reader.offset, isHead };
}
