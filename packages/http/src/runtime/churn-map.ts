// A map for short-lived entries, such as pending requests and open connections. Hot path.
//
// V8 rehashes a Map into a new table after every few deletions. Once a table is in the old generation, its successors
// are allocated there too, and each discarded table keeps its entries alive until the next full GC. A plain Map would
// therefore get most requests promoted. Copying the Map periodically moves its table back to the young generation.

/** Insertions between two copies. */
const COPY_INTERVAL = 1_024;

/** A larger map is not copied, because its entries live long enough to be promoted anyway. */
const COPIED_SIZE_MAX = 1_024;

/** A map in insertion order that lets deleted keys and values be collected in the young generation. */
export class ChurnMap<K, V extends object | number> {
  #map = new Map<K, V>();
  #insertCount = 0;

  get size(): number {
    return this.#map.size;
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): void {
    if (++this.#insertCount === COPY_INTERVAL) {
      this.#insertCount = 0;
      if (this.#map.size <= COPIED_SIZE_MAX) this.#map = new Map(this.#map);
    }
    this.#map.set(key, value);
  }

  delete(key: K): void {
    this.#map.delete(key);
  }

  clear(): void {
    this.#map.clear();
  }

  /** Iterates in insertion order. Skips deleted entries, and may miss entries that are added during iteration. */
  *[Symbol.iterator](): Generator<readonly [K, V], void, void> {
    for (const key of this.#map.keys()) {
      const value = this.#map.get(key);
      if (value !== undefined) yield [key, value];
    }
  }
}
