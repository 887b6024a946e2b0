// Orders leases by deadline and ID, so that a tick does not visit leases that are not due. Hot path: `put`.

import { MinHeap } from "../min-heap.ts";
import type { Lease } from "./lease-table.ts";

/** A renewal replaces the lease's record, so its position in the heap is kept here. */
interface Slot {
  lease: Lease;
  position: number;
}

/** A priority queue of leases. */
export class LeaseDeadlines {
  readonly #slots = new Map<string, Slot>();
  readonly #heap = new MinHeap<Slot>(isBefore, (slot, position) => (slot.position = position));

  /** Adds a lease, or replaces its record. */
  put(lease: Lease): void {
    let slot = this.#slots.get(lease.id);
    if (slot === undefined) this.#slots.set(lease.id, (slot = { lease, position: this.#heap.items.length }));
    else slot.lease = lease;
    this.#heap.settle(slot, slot.position);
  }

  delete(id: string): void {
    const slot = this.#slots.get(id);
    if (slot !== undefined) this.#heap.removeAt(slot.position);
    this.#slots.delete(id);
  }

  /** Returns the first lease, or null if it is not due at `clockMs`. */
  firstDue(clockMs: number): Lease | null {
    const lease = this.#heap.items[0]?.lease;
    return lease !== undefined && lease.deadlineMs <= clockMs ? lease : null;
  }

  /** Returns up to `limit` leases that are due at `clockMs`, unordered. */
  dueBy(clockMs: number, limit: number): Lease[] {
    const due: Lease[] = [];
    const positions = [0];
    for (let at = positions.pop(); at !== undefined && due.length < limit; at = positions.pop()) {
      const lease = this.#heap.items[at]?.lease;
      if (lease === undefined || lease.deadlineMs > clockMs) continue;
      due.push(lease);
      positions.push(2 * at + 2, 2 * at + 1);
    }
    return due;
  }
}

function isBefore({ lease: a }: Slot, { lease: b }: Slot): boolean {
  return a.deadlineMs === b.deadlineMs ? a.id < b.id : a.deadlineMs < b.deadlineMs;
}
