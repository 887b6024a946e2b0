// A size-bounded LRU cache for response bodies and their large parts.

import { CACHE_SIZES } from "@kv/http/internal/memory";

/** Capacity of one cache, including keys. */
const CAPACITY_BYTES = CACHE_SIZES.v2Responses;

/** A cache entry. Callers add the fields that they need to detect staleness. */
interface Kept {
  readonly sizeBytes: number;
}

/** An LRU cache by string key. */
export class ResponseCache<T extends Kept> {
  readonly #kept = new Map<string, T>();
  #sizeBytes = 0;

  /** Returns the entry for `key` and marks it as recently used, or returns null. */
  find(key: string): T | null {
    const kept = this.#kept.get(key);
    if (kept === undefined) return null;
    this.#kept.delete(key);
    this.#kept.set(key, kept);
    return kept;
  }

  /** Replaces the entry for `key`. An entry larger than the capacity is not stored. */
  keep(key: string, body: T): void {
    const old = this.#kept.get(key);
    if (old !== undefined) this.#forget(key, old);
    if (key.length + body.sizeBytes > CAPACITY_BYTES) return;
    this.#kept.set(key, body);
    this.#sizeBytes += key.length + body.sizeBytes;
    for (const [oldest, kept] of this.#kept) {
      if (this.#sizeBytes <= CAPACITY_BYTES) return;
      this.#forget(oldest, kept);
    }
  }

  #forget(key: string, kept: T): void {
    this.#kept.delete(key);
    this.#sizeBytes -= key.length + kept.sizeBytes;
  }
}
