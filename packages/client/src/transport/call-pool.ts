// Bounds a client's concurrent calls, and with them its connections. Further calls wait in FIFO order.
//
// A call waits before its first attempt, so its timeout, its deadline and its write ID all start afterwards. The wait
// has no limit while calls keep completing, because a long queue says nothing about the cluster. During an outage, the
// waiting calls fail together instead of each taking its turn to time out.

import { ClientError } from "../errors.ts";
import type { ApiRequest, RequesterOptions } from "./api-request.ts";

/** Enough concurrent writes to fill a group commit, and far below the usual limit of 1,024 open files. */
export const POOL_SIZE = 128;

interface Waiter {
  readonly admit: () => void;
  readonly reject: (reason: unknown) => void;
}

/** A fixed number of slots. */
export class CallPool {
  readonly #options: Pick<RequesterOptions, "clock" | "closed">;
  /** Invariant: if there is a waiter, no slot is free. */
  readonly #waiters = new Set<Waiter>();
  /** Continues after the last admitted waiter. A new iterator would scan the deleted entries again. */
  #queue: Iterator<Waiter, undefined> = this.#waiters.values();
  #freeSlots = POOL_SIZE;
  #completedCalls = 0;

  constructor(options: Pick<RequesterOptions, "clock" | "closed">) {
    this.#options = options;
    const { closed } = options;
    closed.addEventListener("abort", () => {
      for (const waiter of this.#waiters) waiter.reject(closed.reason);
    });
  }

  /** Takes a slot if one is free. */
  tryAcquire(): boolean {
    if (this.#freeSlots === 0) return false;
    this.#freeSlots--;
    return true;
  }

  /**
   * Waits for a slot, after {@link tryAcquire} has failed.
   *
   * @throws {ClientError} E_TIMEOUT if no call completes in a period of `stallMs`, or E_CLOSED
   * @throws signal.reason
   */
  async acquire({ key, options: { signal } }: ApiRequest, stallMs: number): Promise<void> {
    const { clock, closed } = this.#options;
    signal?.throwIfAborted();
    closed.throwIfAborted();
    const admission = Promise.withResolvers<void>();
    let cancelTimer: (() => void) | undefined;
    const leave = (): void => {
      this.#waiters.delete(waiter);
      signal?.removeEventListener("abort", onAbort);
      cancelTimer?.();
    };
    const waiter: Waiter = {
      admit: () => {
        leave();
        admission.resolve();
      },
      reject: (reason) => {
        leave();
        admission.reject(reason);
      },
    };
    const onAbort = (): void => waiter.reject(signal?.reason);
    const expectProgress = (): void => {
      const completedCalls = this.#completedCalls;
      cancelTimer = clock.after(stallMs, () => {
        if (this.#completedCalls > completedCalls) return expectProgress();
        const message = `the request was not sent, because no earlier call has completed in ${stallMs} ms`;
        waiter.reject(new ClientError("E_TIMEOUT", message, { key }));
      });
    };
    this.#waiters.add(waiter);
    signal?.addEventListener("abort", onAbort);
    if (stallMs < Infinity) expectProgress();
    await admission.promise;
  }

  /** Passes a slot to the first waiter. `isCompleted` is false if its call was cancelled or hit an outage. */
  release(isCompleted: boolean): void {
    if (isCompleted) this.#completedCalls++;
    if (this.#waiters.size > 0) return this.#queue.next().value?.admit();
    this.#freeSlots++;
    this.#queue = this.#waiters.values();
  }
}
