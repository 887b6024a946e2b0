// An intrusive doubly linked list. A Set is a slow queue in V8: each iteration first skips the deleted entries.

/** An item that is in at most one list. */
export interface Linked<Item> {
  previous: Item | null;
  next: Item | null;
}

/** Items in insertion order. */
export class LinkedList<Item extends Linked<Item>> {
  first: Item | null = null;
  #last: Item | null = null;

  push(item: Item): void {
    item.previous = this.#last;
    if (this.#last === null) this.first = item;
    else this.#last.next = item;
    this.#last = item;
  }

  /** Removes an item, which must be in this list. */
  remove(item: Item): void {
    const { previous, next } = item;
    if (previous === null) this.first = next;
    else previous.next = next;
    if (next === null) this.#last = previous;
    else next.previous = previous;
    item.previous = item.next = null;
  }
}
