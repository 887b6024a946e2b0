// A promise with a timeout and an optional abort signal.

import type { Clock } from "./clock.ts";

/** Limits how long a call waits. `timeoutMs` defaults to 5 seconds. */
export interface WaitOptions {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

const DEFAULT_TIMEOUT_MS = 5_000;

/** Starts the timeout of a call with several steps. The returned function gives the options for the next step. */
export function startDeadline(clock: Clock, options: WaitOptions): () => WaitOptions {
  const deadlineMs = clock.now() + (options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
  return () => ({ ...options, timeoutMs: Math.max(0, deadlineMs - clock.now()) });
}

/** Settles once, through its owner, the timeout or the signal. Later attempts are ignored. */
export class Waiter<T> {
  readonly promise: Promise<T>;
  readonly #resolve: (value: T) => void;
  readonly #reject: (error: unknown) => void;
  readonly #signal: AbortSignal | null;
  readonly #cancelTimer: () => void;
  isSettled = false;

  /** @param timeoutError creates the rejection reason on timeout. */
  constructor(clock: Clock, options: WaitOptions, timeoutError: () => Error) {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.promise = promise;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#signal = options.signal ?? null;
    this.#cancelTimer = clock.after(options.timeoutMs ?? DEFAULT_TIMEOUT_MS, () =>
      this.reject(timeoutError()),
    );
    this.#signal?.addEventListener("abort", this.#onAbort, { once: true });
    if (this.#signal?.aborted === true) this.#onAbort();
  }

  resolve(value: T): void {
    if (this.#settle()) this.#resolve(value);
  }

  reject(error: unknown): void {
    if (this.#settle()) this.#reject(error);
  }

  readonly #onAbort = (): void => this.reject(this.#signal?.reason);

  #settle(): boolean {
    if (this.isSettled) return false;
    this.isSettled = true;
    this.#cancelTimer();
    this.#signal?.removeEventListener("abort", this.#onAbort);
    return true;
  }
}
