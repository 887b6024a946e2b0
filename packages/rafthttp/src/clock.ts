// The transport's time source. It is injected so that tests can control it.

import { startBackgroundTimer } from "@kv/shared/timer";

/** The time and timers that the transport uses. */
export interface Clock {
  /** Monotonic time in fractional milliseconds since an arbitrary origin. */
  now(): number;
  /** Wall-clock time in Unix milliseconds. Used only to measure clock skew between members. */
  unixMs(): number;
  /** Calls `callback` once after `delayMs`. Returns a function that cancels the timer. */
  after(delayMs: number, callback: () => void): () => void;
}

/** The system clock. Its timers accept any delay and do not keep the process alive. */
export const systemClock: Clock = {
  now: () => performance.now(),
  unixMs: () => Date.now(),
  // Node.js rounds a delay down, so a caller with a deadline would need a second timer.
  after: (delayMs, callback) => startBackgroundTimer(Math.ceil(delayMs), callback),
};

/** Calls back after `limitMs` without progress. Recording progress does not touch the timer. */
export class IdleTimeout {
  readonly #clock: Clock;
  readonly #limitMs: number;
  readonly #onTimeout: () => void;
  #touchedAt: number;
  #cancel: () => void;

  constructor(clock: Clock, limitMs: number, onTimeout: () => void) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#onTimeout = onTimeout;
    this.#touchedAt = clock.now();
    this.#cancel = clock.after(limitMs, this.#check);
  }

  /** Records progress. Safe to call after `end`. */
  touch(): void {
    this.#touchedAt = this.#clock.now();
  }

  end(): void {
    this.#cancel();
  }

  readonly #check = (): void => {
    const leftMs = this.#touchedAt + this.#limitMs - this.#clock.now();
    if (leftMs > 0) this.#cancel = this.#clock.after(leftMs, this.#check);
    else this.#onTimeout();
  };
}
