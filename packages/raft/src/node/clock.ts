// The driver's clock. This is the only file in the package that uses platform timers.

import { startTimer } from "@kv/shared/timer";

/** A monotonic clock with timers. */
export interface Clock {
  /** Returns monotonic milliseconds since an arbitrary origin. */
  now(): number;
  /**
   * Calls `callback` once, after at least `delayMs`. The delay may exceed `setTimeout`'s limit or be
   * `Infinity`. Returns a function that cancels the timer.
   */
  after(delayMs: number, callback: () => void): () => void;
  /** Calls `callback` once, after the event loop has handled pending I/O, like `setImmediate`. */
  defer(callback: () => void): void;
}

/** A `Clock` backed by the platform's timers. */
export const systemClock: Clock = {
  now: () => performance.now(),
  after: startTimer,
  // Node.js runs `setImmediate` right after polling for I/O. Browsers only have timers.
  defer: (callback) => {
    if (typeof setImmediate === "function") setImmediate(callback);
    else setTimeout(callback, 0);
  },
};
