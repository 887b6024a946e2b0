// A timeout that progress postpones. Hot path.

/** Monotonic time, and one-shot timers. `after` returns a function that cancels its timer. */
export interface IdleClock {
  now(): number;
  after(delayMs: number, callback: () => void): () => void;
}

/** Calls back after `limitMs` without progress. Recording progress does not touch the timer. */
export class IdleTimeout {
  readonly #clock: IdleClock;
  readonly #limitMs: number;
  readonly #onTimeout: () => void;
  #touchedAt: number;
  #cancel: () => void;

  constructor(clock: IdleClock, limitMs: number, onTimeout: () => void) {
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
