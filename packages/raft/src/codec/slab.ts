// A bump allocator for log entry payloads, which are small, numerous and long-lived. Allocating and
// collecting an ArrayBuffer per entry costs more than encoding the entry. A slab is collected with its last
// chunk, which suits the log because neighbouring entries are compacted together. Hot path.

const SLAB_BYTES = 64 * 1024;

/** Larger chunks get their own buffer, which limits the space wasted at the end of a slab. */
const CHUNK_MAX_BYTES = 4 * 1024;

/** Allocates small chunks from larger shared buffers. Memory is never reused. */
export class Slab {
  #memory = new Uint8Array(0);
  #usedBytes = 0;

  /**
   * Returns `length` zeroed bytes for the caller to fill once and then treat as read-only. Chunks of up to 4
   * KiB share an ArrayBuffer, so use `buffer` only between `byteOffset` and `byteOffset + byteLength`.
   */
  cut(length: number): Uint8Array {
    if (length > CHUNK_MAX_BYTES) return new Uint8Array(length);
    if (this.#usedBytes + length > this.#memory.length) {
      this.#memory = new Uint8Array(SLAB_BYTES);
      this.#usedBytes = 0;
    }
    const start = this.#usedBytes;
    this.#usedBytes += length;
    return this.#memory.subarray(start, this.#usedBytes);
  }
}
