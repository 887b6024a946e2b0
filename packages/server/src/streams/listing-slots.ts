// Limits the large listings that are open at a time. Each holds a copy-on-write view, which slows every write and
// retains overwritten values until the reader has finished.

import { FairShare, SPARE_HEAP_RATIOS } from "@kv/http/internal/memory";
import type { LocalState } from "../api/local-state.ts";
import type { V3Service } from "../api/v3-api.ts";
import type { StreamMetrics } from "./metrics.ts";

/** If 16 slots are taken, each further caller still gets 4, so stalled readers delay only their own listings. */
const SLOTS = { limit: 16, share: 4, reserve: 48 };

/** A result takes one slot for each such part. The largest results still leave slots for other callers. */
const WEIGHT = { slotBytes: 2 * 1024 * 1024, max: 32 };

/** A listing whose reader takes nothing for this long is cancelled. */
const UNREAD_MAX_MS = 60_000;

export type SpareHeap = Pick<V3Service, "spareHeapBytes">;

/** The owner of a listing. */
export interface SlotHolder {
  /** Holders with the same caller share a queue. */
  readonly caller: string;
  /** The memory of its result. It needs only one of its slots to be free, so that it cannot starve. Default: 0. */
  readonly sizeBytes?: number;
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
  readonly #bytes: FairShare;
  /** What each active or waiting holder needs of `#bytes`. */
  readonly #sizes = new Map<SlotHolder, number>();
  /** The one holder whose result did not fit into `#bytes`. */
  #oversized: SlotHolder | null = null;
  /** The queues that are not empty, by caller. */
  readonly #queues = new Map<string, Set<SlotHolder>>();
  #waitingCount = 0;

  /** One result may have any size. The others share `limitBytes`, or more if the store leaves enough heap. */
  constructor(
    clock: LocalState["clock"],
    metrics: StreamMetrics,
    limitBytes: number = Number.POSITIVE_INFINITY,
    heap?: SpareHeap,
  ) {
    this.#bytes = new FairShare({
      get limit() {
        return Math.max(limitBytes, heap?.spareHeapBytes ?? 0) * SPARE_HEAP_RATIOS.listings;
      },
      reserve: limitBytes / 2,
      share: limitBytes / 8,
    });
    this.#clock = clock;
    this.#metrics = metrics;
  }

  /** Returns true if the holder has a slot. Otherwise it is queued. `extraBytes` needs memory but no more slots. */
  acquire(holder: SlotHolder, extraBytes: number = 0): boolean {
    const { caller, sizeBytes = 0 } = holder;
    if (!this.#sizes.has(holder)) this.#sizes.set(holder, sizeBytes + extraBytes);
    if (this.#active.has(holder) || this.#fits(holder)) this.#activate(holder);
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
      this.#taken.add(holder.caller, -weightOf(holder));
      if (this.#oversized === holder) this.#oversized = null;
      else this.#bytes.add(holder.caller, -this.#sizes.get(holder)!);
    }
    this.#sizes.delete(holder);
    while (this.#grantNext());
    this.#count();
  }

  #fits(holder: SlotHolder): boolean {
    const [{ caller }, sizeBytes] = [holder, this.#sizes.get(holder)!];
    const hasMemory = sizeBytes === 0 || this.#oversized === null || this.#bytes.allows(caller, sizeBytes);
    return hasMemory && this.#taken.allows(caller, 1);
  }

  #grantNext(): boolean {
    for (const [caller, queue] of this.#queues) {
      const [next] = queue;
      if (next === undefined || !this.#fits(next)) continue;
      this.#dequeue(next);
      if (this.#queues.delete(caller)) this.#queues.set(caller, queue);
      this.#activate(next);
      next.granted();
      return true;
    }
    return false;
  }

  #dequeue(holder: SlotHolder): void {
    const queue = this.#queues.get(holder.caller);
    if (queue?.delete(holder) === true) this.#waitingCount--;
    if (queue?.size === 0) this.#queues.delete(holder.caller);
  }

  #activate(holder: SlotHolder): void {
    if (!this.#active.has(holder)) {
      const [{ caller }, sizeBytes] = [holder, this.#sizes.get(holder)!];
      this.#taken.add(caller, weightOf(holder));
      if (sizeBytes === 0 || this.#bytes.allows(caller, sizeBytes)) this.#bytes.add(caller, sizeBytes);
      else this.#oversized = holder;
    }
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

function weightOf({ sizeBytes = 0 }: SlotHolder): number {
  return Math.min(Math.max(1, Math.ceil(sizeBytes / WEIGHT.slotBytes)), WEIGHT.max);
}
