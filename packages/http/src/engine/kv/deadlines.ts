// Tracks the deadlines of a listener's connections with a single coarse timer, which is precise enough for
// these timeouts. The timer runs only while a deadline is set.

import type { Clock } from "@kv/rafthttp";
import { ChurnMap } from "../../runtime/churn-map.ts";

/** Interval between deadline checks. */
export const SWEEP_INTERVAL_MS = 250;

/** An object with at most one deadline. */
export interface Expiring {
  /** Called after the deadline has passed and been cleared. */
  expire(): void;
}

/** A set of deadlines. A request that arrives in a single read never registers one. */
export class Deadlines {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #deadlines = new ChurnMap<Expiring, number>();
  #cancelSweep: (() => void) | null = null;

  constructor(clock: Pick<Clock, "now" | "after">) {
    this.#clock = clock;
  }

  has(item: Expiring): boolean {
    return this.#deadlines.has(item);
  }

  /** Sets the item's deadline, replacing any previous one. */
  set(item: Expiring, delayMs: number): void {
    this.#deadlines.set(item, this.#clock.now() + delayMs);
    this.#cancelSweep ??= this.#clock.after(SWEEP_INTERVAL_MS, this.#sweep);
  }

  clear(item: Expiring): void {
    this.#deadlines.delete(item);
  }

  /** Removes all deadlines and stops the timer. */
  close(): void {
    this.#deadlines.clear();
    this.#cancelSweep?.();
    this.#cancelSweep = null;
  }

  readonly #sweep = (): void => {
    const now = this.#clock.now();
    for (const [item, deadline] of this.#deadlines) {
      if (deadline > now) continue;
      this.#deadlines.delete(item);
      item.expire();
    }
    this.#cancelSweep = this.#deadlines.size === 0 ? null : this.#clock.after(SWEEP_INTERVAL_MS, this.#sweep);
  };
}
