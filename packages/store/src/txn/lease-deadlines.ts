// Orders leases by deadline, so that a tick does not visit leases that are not due.
//
// Renewals far outnumber ticks, so they leave the heap alone. Each lease has a record in it whose deadline is at most
// the current one. An outdated record is replaced or dropped when it reaches the top.

import { MinHeap } from "../min-heap.ts";
import type { Lease } from "./lease-table.ts";

/** The heap is rebuilt if ended leases outnumber the others by this much. */
const ENDED_SLACK = 1_024;

/** An index of a map of leases. */
export class LeaseDeadlines {
  readonly #leases: ReadonlyMap<string, Lease>;
  #heap = new MinHeap(isBefore);

  constructor(leases: ReadonlyMap<string, Lease>) {
    this.#leases = leases;
  }

  /** Call it after a lease is added, or its deadline has become earlier. */
  add(lease: Lease): void {
    this.#heap.add(lease);
  }

  /** Call it after a lease is removed. */
  trim(): void {
    if (this.#heap.items.length <= 2 * this.#leases.size + ENDED_SLACK) return;
    this.#heap = new MinHeap(isBefore);
    for (const lease of this.#leases.values()) this.#heap.add(lease);
  }

  /** Returns the first lease in the order of deadline and ID, or null if it is not due at `clockMs`. */
  firstDue(clockMs: number): Lease | null {
    const heap = this.#heap;
    for (let top = heap.items[0]; top !== undefined && top.deadlineMs <= clockMs; top = heap.items[0]) {
      const lease = this.#leases.get(top.id);
      if (lease === top) return lease;
      if (lease === undefined) heap.removeAt(0);
      else heap.settle(lease, 0);
    }
    return null;
  }

  /** Returns up to `limit` leases that are due at `clockMs`, unordered. */
  dueBy(clockMs: number, limit: number): Lease[] {
    const due = new Set<Lease>();
    const positions = [0];
    for (let at = positions.pop(); at !== undefined && due.size < limit; at = positions.pop()) {
      const record = this.#heap.items[at];
      if (record === undefined || record.deadlineMs > clockMs) continue;
      const lease = this.#leases.get(record.id);
      if (lease !== undefined && lease.deadlineMs <= clockMs) due.add(lease);
      positions.push(2 * at + 2, 2 * at + 1);
    }
    return [...due];
  }
}

function isBefore(a: Lease, b: Lease): boolean {
  return a.deadlineMs === b.deadlineMs ? a.id < b.id : a.deadlineMs < b.deadlineMs;
}
