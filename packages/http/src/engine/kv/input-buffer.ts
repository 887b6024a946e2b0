// Buffers unconsumed input: a partial head or pipelined requests. The buffer is usually empty or holds
// exactly the last read, which is not copied. Hot path.

import { CR, LF } from "./characters.ts";

const NO_BYTES = Buffer.alloc(0);
const CRLF = Buffer.from("\r\n");
const HEAD_END = Buffer.from("\r\n\r\n");

/** Returned by `headEnd` if more input is needed. */
export const INCOMPLETE = -1;
/** Returned by `headEnd` if the head has an LF without a CR. */
export const BARE_LINE_FEED = -2;

/** A byte queue. Appended bytes are never overwritten, so returned views stay valid. */
export class InputBuffer {
  #bytes: Buffer = NO_BYTES;
  #start = 0;
  #end = 0;
  /** Offset up to which the input has been searched for the end of a head. */
  #searched = 0;
  /** The buffer allocated by `#grow`. Other buffers belong to the caller and must not be written. */
  #owned: Buffer = NO_BYTES;

  get size(): number {
    return this.#end - this.#start;
  }

  /** The buffer that `start` and `headEnd` index into. */
  get bytes(): Buffer {
    return this.#bytes;
  }

  get start(): number {
    return this.#start;
  }

  /** Returns a view of all unconsumed bytes. */
  view(): Buffer {
    return this.#bytes.subarray(this.#start, this.#end);
  }

  /** Appends `chunk`. Copies only if the buffer is not empty. */
  append(chunk: Buffer): void {
    if (this.#start === this.#end) {
      this.#bytes = chunk;
      this.#start = 0;
      this.#end = chunk.length;
      this.#searched = 0;
      return;
    }
    const hasCapacity = this.#owned === this.#bytes && this.#end + chunk.length <= this.#bytes.length;
    if (!hasCapacity) this.#grow(this.size + chunk.length);
    chunk.copy(this.#bytes, this.#end);
    this.#end += chunk.length;
  }

  consume(count: number): void {
    this.#start += count;
    this.#searched = this.#start;
    if (this.#start === this.#end) this.clear();
  }

  clear(): void {
    this.#bytes = NO_BYTES;
    this.#start = 0;
    this.#end = 0;
    this.#searched = 0;
    this.#owned = NO_BYTES;
  }

  /**
   * Skips one empty line before a request. Some clients send an extra CRLF after a body (RFC 9112 section
   * 2.2).
   */
  skipEmptyLine(): void {
    if (this.size >= 2 && this.#bytes[this.#start] === CR && this.#bytes[this.#start + 1] === LF)
      this.consume(2);
  }

  /**
   * Returns the offset in `bytes` of the empty line that ends the head, just after the last header's CRLF.
   * Each byte is scanned once, however the input is split.
   */
  headEnd(): number {
    const from = Math.max(this.#start, this.#searched - HEAD_END.length + 1);
    const at = this.#bytes.indexOf(HEAD_END, from);
    if (at >= 0 && at + HEAD_END.length <= this.#end) return at + CRLF.length;
    const isBroken = this.#hasBareLineFeed();
    this.#searched = this.#end;
    return isBroken ? BARE_LINE_FEED : INCOMPLETE;
  }

  /** Doubles the capacity, so that a head that arrives byte by byte is not copied for every byte. */
  #grow(size: number): void {
    const grown = Buffer.alloc(size * 2);
    this.#bytes.copy(grown, 0, this.#start, this.#end);
    this.#searched -= this.#start;
    this.#end -= this.#start;
    this.#start = 0;
    this.#bytes = grown;
    this.#owned = grown;
  }

  #hasBareLineFeed(): boolean {
    for (
      let at = this.#bytes.indexOf(LF, this.#searched);
      at >= 0 && at < this.#end;
      at = this.#bytes.indexOf(LF, at + 1)
    ) {
      if (at === this.#start || this.#bytes[at - 1] !== CR) return true;
    }
    return false;
  }
}
