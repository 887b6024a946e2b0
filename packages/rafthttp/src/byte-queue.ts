// Buffers network chunks until the frame decoders can read a whole field.

const TWO_32 = 0x1_0000_0000;
const UINT64_BYTES = 8;

/**
 * A FIFO byte queue backed by the chunks of a stream.
 *
 * It allocates only for bytes that have arrived, whatever a length field claims. `take` and `copyInto` copy,
 * so that a long-lived entry does not pin the chunk it arrived in.
 */
export class ByteQueue {
  readonly #chunks: Uint8Array[] = [];
  #headOffset = 0;
  #length = 0;

  /** The number of buffered bytes. */
  get length(): number {
    return this.#length;
  }

  /** Appends a chunk without copying it. The queue holds it until all its bytes are consumed. */
  push(chunk: Uint8Array): void {
    if (chunk.length === 0) return;
    this.#chunks.push(chunk);
    this.#length += chunk.length;
  }

  /** Discards all buffered bytes. */
  clear(): void {
    this.#chunks.length = 0;
    this.#headOffset = 0;
    this.#length = 0;
  }

  /** Consumes one byte. `length` must be at least 1. */
  takeUint8(): number {
    const head = this.#chunks[0];
    const byte = head?.[this.#headOffset];
    if (head === undefined || byte === undefined) throw new RangeError("the queue is empty");
    this.#length--;
    this.#headOffset++;
    if (this.#headOffset === head.length) {
      this.#chunks.shift();
      this.#headOffset = 0;
    }
    return byte;
  }

  /**
   * Consumes a big-endian uint64. `length` must be at least 8. A value above 2^53 loses precision, but is not
   * a valid length or index anyway.
   */
  takeUint64(): number {
    let high = 0;
    let low = 0;
    for (let i = 0; i < UINT64_BYTES / 2; i++) high = high * 256 + this.takeUint8();
    for (let i = 0; i < UINT64_BYTES / 2; i++) low = low * 256 + this.takeUint8();
    return high * TWO_32 + low;
  }

  /** Consumes `sizeBytes` bytes into a new array. `length` must be at least `sizeBytes`. */
  take(sizeBytes: number): Uint8Array {
    if (sizeBytes > this.#length) throw tooMany();
    const bytes = new Uint8Array(sizeBytes);
    this.copyInto(bytes);
    return bytes;
  }

  /** Returns a copy of the next `sizeBytes` bytes, and leaves them in the queue. */
  peek(sizeBytes: number): Uint8Array {
    const bytes = this.take(sizeBytes);
    if (sizeBytes === 0) return bytes;
    if (this.#headOffset > 0) this.#chunks[0] = this.#chunks[0]!.subarray(this.#headOffset);
    this.#chunks.unshift(bytes);
    this.#headOffset = 0;
    this.#length += sizeBytes;
    return bytes;
  }

  /** Fills `bytes` from the queue. `length` must be at least `bytes.length`. */
  copyInto(bytes: Uint8Array): void {
    const sizeBytes = bytes.length;
    if (sizeBytes > this.#length) throw tooMany();
    let filled = 0;
    let usedChunks = 0;
    while (filled < sizeBytes) {
      const chunk = this.#chunks[usedChunks]!; // guaranteed by the length check above
      const end = Math.min(chunk.length, this.#headOffset + sizeBytes - filled);
      bytes.set(chunk.subarray(this.#headOffset, end), filled);
      filled += end - this.#headOffset;
      if (end === chunk.length) {
        usedChunks++;
        this.#headOffset = 0;
      } else {
        this.#headOffset = end;
      }
    }
    if (usedChunks > 0) this.#chunks.splice(0, usedChunks);
    this.#length -= sizeBytes;
  }
}

function tooMany(): RangeError {
  return new RangeError("read past the end of the queue");
}
