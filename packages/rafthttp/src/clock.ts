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
