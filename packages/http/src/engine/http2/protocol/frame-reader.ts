// Splits a connection's input into frames. It copies only a frame that spans two reads.

import { assert } from "@kv/shared/assert";
import { check, HEAD_BYTES, Http2Code, INT31_MAX, NO_BYTES, PAYLOAD_MAX_BYTES } from "./frames.ts";

/** A received frame. Its payload is the part of `bytes` from `start` to `end`. */
export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

export class FrameReader {
  #input: Buffer = NO_BYTES;
  /** The position of the next frame. Invariant: it is within `#input`. */
  #at = 0;
  /** An incomplete frame. The buffer has the size of a frame's head, or of the whole frame once that is known. */
  #partial: Buffer | null = null;
  #partialBytes = 0;

  get hasInput(): boolean {
    return this.#input.length > 0;
  }

  append(chunk: Buffer): void {
    this.#input = this.hasInput ? Buffer.concat([this.#input.subarray(this.#at), chunk]) : chunk;
    this.#at = 0;
  }

  clear(): void {
    this.#input = NO_BYTES;
    this.#at = 0;
    this.#partial = null;
  }

  /** Returns null if the input has no further whole frame. @throws {ConnectionError} If a frame is too large. */
  next(): Frame | null {
    const input = this.#input;
    const start = this.#at;
    if (input.length === 0) return null;
    if (this.#partial === null && start + HEAD_BYTES <= input.length) {
      const sizeBytes = sizeAt(input, start);
      if (start + sizeBytes <= input.length) {
        this.#consume(sizeBytes);
        return frameAt(input, start, sizeBytes);
      }
    }
    return this.#nextPartial();
  }

  #nextPartial(): Frame | null {
    if (this.#partial === null) this.#partialBytes = 0;
    // A slice of the buffer pool would keep the whole pool alive while the client stalls.
    let partial = (this.#partial ??= Buffer.alloc(HEAD_BYTES));
    for (;;) {
      const count = this.#input.copy(partial, this.#partialBytes, this.#at);
      this.#consume(count);
      if ((this.#partialBytes += count) < partial.length) return null;
      const sizeBytes = sizeAt(partial, 0);
      if (sizeBytes === partial.length) break;
      this.#partial = Buffer.allocUnsafeSlow(sizeBytes);
      this.#partial.set(partial);
      partial = this.#partial;
    }
    this.#partial = null;
    return frameAt(partial, 0, partial.length);
  }

  #consume(sizeBytes: number): void {
    if ((this.#at += sizeBytes) < this.#input.length) return;
    assert(this.#at === this.#input.length, "a frame ends within the input");
    this.#input = NO_BYTES;
    this.#at = 0;
  }
}

/** Returns the size of a frame, including its head. */
function sizeAt(bytes: Buffer, at: number): number {
  const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
  check(length <= PAYLOAD_MAX_BYTES, Http2Code.FrameSize, "a frame is larger than 16 KiB");
  return HEAD_BYTES + length;
}

function frameAt(bytes: Buffer, at: number, sizeBytes: number): Frame {
  return {
    type: bytes[at + 3]!,
    flags: bytes[at + 4]!,
    streamId: bytes.readInt32BE(at + 5) & INT31_MAX,
    bytes,
    start: at + HEAD_BYTES,
    end: at + sizeBytes,
  };
}
