// Limits the large listings that are open at a time. Each holds a copy-on-write view, which slows every write and
// retains overwritten values until the reader has finished.

import type { LocalState } from "../api/local-state.ts";
import type { StreamMetrics } from "./metrics.ts";

const SLOT_COUNT = 16;

/** A listing whose reader takes nothing for this long is cancelled. */
const UNREAD_MAX_MS = 60_000;

/** The owner of a listing. */
export interface SlotHolder {
  /** Called when a slot that `acquire` could not grant is granted. */
  granted(): void;
  /** Called if the reader has stalled. The holder must close its listing and `release` the slot. */
  timedOut(): void;
}

/** A FIFO semaphore with an idle timeout. */
export class ListingSlots {
  readonly #clock: LocalState["clock"];
  readonly #metrics: StreamMetrics;
  /** The holders, each with the function that cancels its timeout. */
  readonly #active = new Map<SlotHolder, () => void>();
  readonly #waiting = new Set<SlotHolder>();

  constructor(clock: LocalState["clock"], metrics: StreamMetrics) {
    this.#clock = clock;
    this.#metrics = metrics;
  }

  /** Returns true if the holder has a slot. Otherwise it is queued. */
  acquire(holder: SlotHolder): boolean {
    if (this.#active.has(holder) || this.#active.size < SLOT_COUNT) this.#activate(holder);
    else this.#waiting.add(holder);
    this.#count();
    return this.#active.has(holder);
  }

  isWaiting(holder: SlotHolder): boolean {
    return this.#waiting.has(holder);
  }

  /** Restarts the holder's timeout, if it has a slot. */
  touch(holder: SlotHolder): void {
    if (this.#active.has(holder)) this.#activate(holder);
  }

  /** Frees the holder's slot or leaves the queue. Idempotent. */
  release(holder: SlotHolder): void {
    this.#waiting.delete(holder);
    this.#active.get(holder)?.();
    const [next] = this.#waiting;
    if (this.#active.delete(holder) && next !== undefined) {
      this.#waiting.delete(next);
      this.#activate(next);
      next.granted();
    }
    this.#count();
  }

  #activate(holder: SlotHolder): void {
    this.#active.get(holder)?.();
    this.#active.set(
      holder,
      this.#clock.after(UNREAD_MAX_MS, () => holder.timedOut()),
    );
  }

  #count(): void {
    this.#metrics.listings = this.#active.size;
    this.#metrics.listingsWaiting = this.#waiting.size;
  }
}
