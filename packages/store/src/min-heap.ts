// A binary min-heap.

/** Orders items by `isBefore`. `onMove` receives each item's new position, which `removeAt` needs. */
export class MinHeap<T> {
  /** The items in heap order: the children of position i are at 2i + 1 and 2i + 2. Do not modify. */
  readonly items: T[] = [];
  readonly #isBefore: (a: T, b: T) => boolean;
  readonly #onMove: ((item: T, position: number) => void) | undefined;

  constructor(isBefore: (a: T, b: T) => boolean, onMove?: (item: T, position: number) => void) {
    this.#isBefore = isBefore;
    this.#onMove = onMove;
  }

  add(item: T): void {
    this.settle(item, this.items.length);
  }

  removeAt(position: number): void {
    const last = this.items.pop();
    if (last !== undefined && position < this.items.length) this.settle(last, position);
  }

  /** Replaces the item at `position` with `item`, and moves it up or down until the heap is in order. */
  settle(item: T, position: number): void {
    const { items } = this;
    let at = position;
    while (at > 0 && this.#isBefore(item, items[(at - 1) >> 1]!)) at = this.#move((at - 1) >> 1, at);
    for (let child = 2 * at + 1; child < items.length; child = 2 * at + 1) {
      if (child + 1 < items.length && this.#isBefore(items[child + 1]!, items[child]!)) child++;
      if (!this.#isBefore(items[child]!, item)) break;
      at = this.#move(child, at);
    }
    items[at] = item;
    this.#onMove?.(item, at);
  }

  /** Returns the position that the move vacates. */
  #move(from: number, to: number): number {
    const item = (this.items[to] = this.items[from]!);
    this.#onMove?.(item, to);
    return from;
  }
}
