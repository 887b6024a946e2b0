// The transport's time source. It is injected so that tests can control it.

/** The time and timers that the transport uses. */
export interface Clock {
  /** Monotonic time in fractional milliseconds since an arbitrary origin. */
  now(): number;
  /** Wall-clock time in Unix milliseconds. Used only to measure clock skew between members. */
  unixMs(): number;
  /** Calls `callback` once after `delayMs`. Returns a function that cancels the timer. */
  after(delayMs: number, callback: () => void): () => void;
}

/** The longest delay that Node's timers support (24.8 days). A longer one fires immediately. */
export const LONGEST_TIMER_MS: number = 2 ** 31 - 1;

/** The system clock. Its timers accept any delay and do not keep the process alive. */
export const systemClock: Clock = {
  now: () => performance.now(),
  unixMs: () => Date.now(),
  after(delayMs, callback) {
    let timer: NodeJS.Timeout;
    const wait = (leftMs: number): void => {
      timer =
        leftMs > LONGEST_TIMER_MS
          ? setTimeout(() => wait(leftMs - LONGEST_TIMER_MS), LONGEST_TIMER_MS)
          : setTimeout(callback, leftMs);
      timer.unref();
    };
    wait(Math.ceil(delayMs)); // Node.js rounds down, so a caller with a deadline would need a second timer
    return () => clearTimeout(timer);
  },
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
