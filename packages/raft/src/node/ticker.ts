// Derives ticks from elapsed time, so that a late timer loses none. The backlog is capped, so that a paused
// process does not replay all missed ticks when it resumes.

import type { Clock } from "./clock.ts";

export interface TickerOptions {
  readonly clock: Clock;
  readonly tickMs: number;
  /** Maximum backlog of ticks. Any excess is discarded. */
  readonly maxDueCount: number;
  /** Called when ticks become due. */
  readonly onDue: () => void;
}

/** Counts due ticks from construction until `stop`. */
export class Ticker {
  readonly #options: TickerOptions;
  #tickedAt: number;
  #passedAt: number;
  #dueCount = 0;
  #cancel: () => void;

  constructor(options: TickerOptions) {
    this.#options = options;
    this.#tickedAt = options.clock.now();
    this.#passedAt = this.#tickedAt;
    this.#cancel = options.clock.after(options.tickMs, this.#onTimer);
  }

  /** When the latest tick was due. */
  get tickedAtMs(): number {
    return this.#tickedAt;
  }

  /** Returns the number of due ticks and resets it. */
  takeDue(): number {
    const dueCount = this.#dueCount;
    this.#dueCount = 0;
    return dueCount;
  }

  /** Returns the ticks elapsed since the last call, read directly from the clock and not capped. */
  takePassed(): number {
    const { clock, tickMs } = this.#options;
    const passed = Math.floor((clock.now() - this.#passedAt) / tickMs);
    this.#passedAt += passed * tickMs;
    return passed;
  }

  stop(): void {
    this.#cancel();
  }

  readonly #onTimer = (): void => {
    const { clock, tickMs, maxDueCount, onDue } = this.#options;
    const now = clock.now();
    const passed = Math.floor((now - this.#tickedAt) / tickMs);
    this.#tickedAt += passed * tickMs;
    this.#dueCount = Math.min(this.#dueCount + passed, maxDueCount);
    this.#cancel = clock.after(this.#tickedAt + tickMs - now, this.#onTimer);
    if (passed > 0) onDue();
  };
}
