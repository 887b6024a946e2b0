// Keeps the bodies of large listings until the store changes. The first reader's stream fills an entry, and later
// readers share its buffers.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import { Listing, type StoreEvent } from "@kv/store";
import type { ListOptions } from "./listing-lines.ts";

/** The limit for all entries, including those that are still being filled. */
const CAPACITY_BYTES = CACHE_SIZES.listingBodies;

/** Occurs only in a node with a TTL, because quotes in keys and values are escaped. Its `ttl` changes with time. */
const TTL_MARKER = ',"expiration":"';

interface Entry {
  readonly chunks: Uint8Array[];
  isComplete: boolean;
}

/** Returns the key of a whole large directory. Other listings are not cached, and get null. */
export function cacheKey(read: StoreEvent | Listing, options: ListOptions): string | null {
  if (!(read instanceof Listing) || options.after !== null || Number.isFinite(options.limit)) return null;
  return `${read.index} ${options.recursive} ${options.values} ${options.hidden} ${options.self} ${options.path}`;
}

/** The listings of one version of the store. */
export class ListingCache {
  readonly #entries = new Map<string, Entry>();
  readonly #currentVersion: () => string;
  #version = "";
  #sizeBytes = 0;

  /** `currentVersion` must return a new value whenever the store has changed. */
  constructor(currentVersion: () => string) {
    this.#currentVersion = currentVersion;
  }

  /** Returns a current body, which must not be modified, or null. */
  find(key: string | null): readonly Uint8Array[] | null {
    const entry = key === null ? undefined : this.#entry(key);
    return entry?.isComplete === true ? entry.chunks : null;
  }

  /** Passes on the chunks of a listing that has just been opened, and keeps them if it is read to its end. */
  record(key: string, chunks: Iterable<string>): Generator<string, void, void> {
    return this.#record(key, chunks, this.#currentVersion());
  }

  *#record(key: string, chunks: Iterable<string>, version: string): Generator<string, void, void> {
    const entry: Entry = { chunks: [], isComplete: false };
    if (this.#entry(key) === undefined && version === this.#version) this.#entries.set(key, entry);
    try {
      for (const chunk of chunks) {
        if (chunk !== "" && this.#entry(key) === entry) this.#append(key, entry, chunk);
        yield chunk;
      }
      entry.isComplete = true;
    } finally {
      if (!entry.isComplete && this.#entry(key) === entry) this.#remove(key, entry);
    }
  }

  #append(key: string, entry: Entry, chunk: string): void {
    if (chunk.includes(TTL_MARKER)) return this.#remove(key, entry);
    const bytes = new TextEncoder().encode(chunk);
    entry.chunks.push(bytes);
    this.#sizeBytes += bytes.length;
    for (const oldest of this.#entries) if (this.#sizeBytes > CAPACITY_BYTES) this.#remove(...oldest);
  }

  #entry(key: string): Entry | undefined {
    const version = this.#currentVersion();
    if (version !== this.#version) for (const stale of this.#entries) this.#remove(...stale);
    this.#version = version;
    return this.#entries.get(key);
  }

  #remove(key: string, { chunks, isComplete }: Entry): void {
    this.#entries.delete(key);
    for (const { length } of chunks) this.#sizeBytes -= length;
    if (!isComplete) chunks.length = 0; // a paused reader must not retain them
  }
}
