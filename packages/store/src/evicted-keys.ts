// Counts the keys that a frozen store keeps alive after the live history has evicted their events.
//
// Each event has its own copy of its key. Values are left out, because events share them with each other and the tree.

import type { HistoryState } from "./event-history.ts";
import { stringBytes } from "./memory-cost.ts";

/** A running total over a frozen history, oldest event first. */
export class EvictedKeys {
  readonly #history: HistoryState;
  #count = 0;
  #sizeBytes = 0;

  constructor(history: HistoryState) {
    this.#history = history;
  }

  /** Returns the estimated memory of the keys of all events before `index`, which must not decrease between calls. */
  bytesBefore(index: number): number {
    const { events, front, size } = this.#history;
    for (; this.#count < size; this.#count++) {
      const node = events[(front + this.#count) % events.length]?.node;
      if (node === undefined) continue;
      if (node.modifiedIndex >= index) break;
      this.#sizeBytes += stringBytes(node.key);
    }
    return this.#sizeBytes;
  }
}
