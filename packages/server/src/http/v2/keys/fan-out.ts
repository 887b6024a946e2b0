// Wakes watch responses after an event. Waking is deferred to the next event-loop iteration, so that the
// writer gets its response first, and is done in batches to bound the latency of other work.

import { scheduler } from "@kv/http/internal/runtime";

/** Watches woken per iteration. Each costs one system call. */
const WAKE_SLICE = 256;

/** Events that the bodies woken in one iteration may send in total, so that a burst does not delay heartbeats. */
export const EVENTS_PER_SLICE = 16_384;

/** A watch response that waits for its watcher. */
export interface Sleeper {
  /** `quota` is the number of events that the sleeper may send before it must queue up again. */
  wake(quota: number): void;
}

/** The queue of watches to wake, in event order. */
export class FanOut {
  #sleepers: Sleeper[] = [];
  #next = 0;
  #isScheduled = false;

  /** Schedules a wake-up. Duplicates are allowed, because a spurious wake-up is harmless. */
  add(sleeper: Sleeper): void {
    this.#sleepers.push(sleeper);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    scheduler.defer(this.#wakeSlice);
  }

  readonly #wakeSlice = (): void => {
    const end = Math.min(this.#next + WAKE_SLICE, this.#sleepers.length);
    const quota = Math.ceil(EVENTS_PER_SLICE / (end - this.#next));
    while (this.#next < end) this.#sleepers[this.#next++]?.wake(quota);
    this.#isScheduled = this.#next < this.#sleepers.length;
    if (this.#isScheduled) {
      scheduler.defer(this.#wakeSlice);
      return;
    }
    this.#sleepers = [];
    this.#next = 0;
  };
}
