// A clock that runs in real time and can also skip ahead, so that tests need not wait for keys to expire.

import { systemClock, type Clock } from "@kv/server";

interface Timer {
  readonly dueMs: number;
  readonly callback: () => void;
  readonly cancel: () => void;
}

/** The system clock plus an offset. */
export class RunningClock implements Clock {
  #aheadMs = 0;
  readonly #timers = new Set<Timer>();

  now(): number {
    return systemClock.now() + this.#aheadMs;
  }

  unixMs(): number {
    return systemClock.unixMs() + this.#aheadMs;
  }

  unixNanos(): bigint {
    return systemClock.unixNanos() + BigInt(this.#aheadMs) * 1_000_000n;
  }

  after(delayMs: number, callback: () => void): () => void {
    const cancel = systemClock.after(delayMs, () => this.#fire(timer));
    const timer: Timer = { dueMs: this.now() + delayMs, callback, cancel };
    this.#timers.add(timer);
    return () => this.#drop(timer);
  }

  defer(callback: () => void): void {
    systemClock.defer(callback);
  }

  /**
   * Advances the clock by the integer `ms`, then fires, in order, all timers that are due within `earlyMs`.
   */
  advance(ms: number, earlyMs: number): void {
    this.#aheadMs += ms;
    const untilMs = this.now() + earlyMs;
    const due = [...this.#timers].filter((timer) => timer.dueMs <= untilMs);
    for (const timer of due.toSorted((a, b) => a.dueMs - b.dueMs)) this.#fire(timer);
  }

  #fire(timer: Timer): void {
    // An earlier callback may have cancelled this timer.
    if (!this.#timers.has(timer)) return;
    this.#drop(timer);
    timer.callback();
  }

  #drop(timer: Timer): void {
    timer.cancel();
    this.#timers.delete(timer);
  }
}
