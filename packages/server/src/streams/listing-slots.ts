// Limits the large listings that are open at a time. Each holds a copy-on-write view, which slows every write and
// retains overwritten values until the reader has finished.

import type { LocalState } from "../api/local-state.ts";
import type { StreamMetrics } from "./metrics.ts";
import { FairShare } from "../memory/fair-share.ts";

/** If 16 slots are taken, each further caller still gets 4, so stalled readers delay only their own listings. */
const SLOTS = { limit: 16, share: 4, reserve: 48 };

/** A listing whose reader takes nothing for this long is cancelled. */
const UNREAD_MAX_MS = 60_000;

/** The owner of a listing. */
export interface SlotHolder {
  /** Holders with the same caller share a queue. */
  readonly caller: string;
  /** The number of slots that it takes. It needs only one to be free, so that it cannot starve. Default: 1. */
  readonly weight?: number;
  /** Called when a slot that `acquire` could not grant is granted. */
  granted(): void;
  /** Called if the reader has stalled. The holder must close its listing and `release` the slot. */
  timedOut(): void;
}

/** A semaphore with an idle timeout. It serves callers round-robin. */
export class ListingSlots {
  readonly #clock: LocalState["clock"];
  readonly #metrics: StreamMetrics;
  /** The holders, each with the function that cancels its timeout. */
  readonly #active = new Map<SlotHolder, () => void>();
  readonly #taken = new FairShare(SLOTS);
  /** The queues that are not empty, by caller. */
  readonly #queues = new Map<string, Set<SlotHolder>>();
  #waitingCount = 0;

  constructor(clock: LocalState["clock"], metrics: StreamMetrics) {
    this.#clock = clock;
    this.#metrics = metrics;
  }

  /** Returns true if the holder has a slot. Otherwise it is queued. */
  acquire(holder: SlotHolder): boolean {
    const { caller } = holder;
    if (this.#active.has(holder) || this.#taken.allows(caller, 1)) this.#activate(holder);
    else if (!this.isWaiting(holder)) {
      this.#queues.set(caller, (this.#queues.get(caller) ?? new Set<SlotHolder>()).add(holder));
      this.#waitingCount++;
    }
    this.#count();
    return this.#active.has(holder);
  }

  isWaiting(holder: SlotHolder): boolean {
    return this.#queues.get(holder.caller)?.has(holder) === true;
  }

  /** Restarts the holder's timeout, if it has a slot. */
  touch(holder: SlotHolder): void {
    if (this.#active.has(holder)) this.#activate(holder);
  }

  /** Frees the holder's slot or leaves the queue. Idempotent. */
  release(holder: SlotHolder): void {
    this.#dequeue(holder);
    this.#active.get(holder)?.();
    if (this.#active.delete(holder)) {
      this.#taken.add(holder.caller, -(holder.weight ?? 1));
      for (let freed = holder.weight ?? 1; freed > 0; freed--) this.#grantNext();
    }
    this.#count();
  }

  #grantNext(): void {
    for (const [caller, queue] of this.#queues) {
      const [next] = queue;
      if (next === undefined || !this.#taken.allows(caller, 1)) continue;
      this.#dequeue(next);
      if (this.#queues.delete(caller)) this.#queues.set(caller, queue);
      this.#activate(next);
      next.granted();
      return;
    }
  }

  #dequeue(holder: SlotHolder): void {
    const queue = this.#queues.get(holder.caller);
    if (queue?.delete(holder) === true) this.#waitingCount--;
    if (queue?.size === 0) this.#queues.delete(holder.caller);
  }

  #activate(holder: SlotHolder): void {
    if (!this.#active.has(holder)) this.#taken.add(holder.caller, holder.weight ?? 1);
    this.#active.get(holder)?.();
    this.#active.set(
      holder,
      this.#clock.after(UNREAD_MAX_MS, () => holder.timedOut()),
    );
  }

  #count(): void {
    this.#metrics.listings = this.#active.size;
    this.#metrics.listingsWaiting = this.#waitingCount;
  }
}
