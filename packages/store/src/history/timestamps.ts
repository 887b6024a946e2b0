// Records the leader's clock from each SYNC entry, with the store index. A run of readings at one index is reduced to
// its first and last unless the clock steps back, so an idle store neither grows nor allocates.

import { assert } from "@kv/shared/assert";

/** A reading of the leader's clock, and the store index after the SYNC entry that carried it. */
export interface Timestamp {
  readonly index: number;
  readonly unixMs: number;
}

/** Two numbers, and as much again for the spare capacity of the array. */
const TIMESTAMP_BYTES = 32;

/** Timestamps in the order of the raft log. Their indexes never decrease, but their times may. */
export class Timestamps {
  /** Pairs of index and time. Those before `#start` have been evicted. */
  #numbers: number[] = [];
  #start = 0;
  #completeAfter: number;

  /** The caller will add every reading at an index above `completeAfter`. */
  constructor(completeAfter: number) {
    this.#completeAfter = completeAfter;
  }

  /** No reading at a higher index is missing, so every later change has its time. */
  get completeAfter(): number {
    return this.#completeAfter;
  }

  get length(): number {
    return (this.#numbers.length - this.#start) / 2;
  }

  get sizeBytes(): number {
    return this.length * TIMESTAMP_BYTES;
  }

  add(index: number, unixMs: number): void {
    const numbers = this.#numbers;
    const last = numbers.length - 1;
    const continuesRun =
      this.length >= 2 &&
      numbers[last - 3] === index &&
      numbers[last - 2]! <= numbers[last]! &&
      numbers[last]! <= unixMs;
    if (continuesRun) numbers[last] = unixMs;
    else numbers.push(index, unixMs);
  }

  /** Evicts the timestamps with a lower index. */
  evictBefore(index: number): void {
    while (this.#start < this.#numbers.length && this.#numbers[this.#start]! < index) this.shift();
  }

  /** Evicts the oldest timestamp. */
  shift(): void {
    this.#completeAfter = Math.max(this.#completeAfter, this.#numbers[this.#start]!);
    this.#start += 2;
    if (this.#start * 4 < this.#numbers.length) return;
    this.#numbers = this.#numbers.slice(this.#start);
    this.#start = 0;
  }

  copy(): Timestamps {
    const copy = new Timestamps(this.#completeAfter);
    copy.#numbers = this.#numbers.slice(this.#start);
    return copy;
  }

  checkInvariants(): void {
    const numbers = this.#numbers;
    for (let at = this.#start + 2; at < numbers.length; at += 2)
      assert(numbers[at - 2]! <= numbers[at]!, "the indexes of the timestamps never decrease");
  }

  *[Symbol.iterator](): Generator<Timestamp, void, void> {
    for (let at = this.#start; at < this.#numbers.length; at += 2)
      yield { index: this.#numbers[at]!, unixMs: this.#numbers[at + 1]! };
  }
}
