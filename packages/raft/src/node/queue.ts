// A bounded queue that is drained all at once.

import { pushed } from "../push.ts";

/** A FIFO queue of at most `limit` items. */
export class Queue<T> {
  readonly limit: number;
  #items: T[] = [];
  #spare: T[] = [];

  constructor(limit: number) {
    this.limit = limit;
  }

  get length(): number {
    return this.#items.length;
  }

  /** Adds an item. Returns false if the queue is full. */
  push(item: T): boolean {
    if (this.#items.length >= this.limit) return false;
    this.#items = pushed(this.#items, item);
    return true;
  }

  /** Passes each item to `consume`. Items pushed during the drain wait for the next one. */
  drain(consume: (item: T) => void): void {
    const items = this.#items;
    if (items.length === 0) return;
    this.#items = this.#spare;
    this.#spare = items;
    for (let i = 0; i < items.length; i++) consume(items[i]!);
    items.length = 0;
  }

  clear(): void {
    this.#items.length = 0;
  }
}
