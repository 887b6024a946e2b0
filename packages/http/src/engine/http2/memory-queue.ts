// Makes the calls of one connection wait for memory, in order. A queue advances when one of its own calls has finished,
// so connections need no shared list of waiters, and each gets its turn.

import { assert } from "@kv/shared/assert";

/** A call that needs memory. */
export interface Waiter {
  /** Whether the call may start alongside `runningCount` others of its queue. It must be true for 0. */
  fits(runningCount: number): boolean;
  /** Called when a call that has waited may start. */
  start(): void;
}

export class MemoryQueue {
  /** Invariant: a call waits only while another one runs, whose `leave` advances the queue. */
  #runningCount = 0;
  #waiting: Set<Waiter> | null = null;
  #isAdvancing = false;

  get runningCount(): number {
    return this.#runningCount;
  }

  /** Counts a call that has started without waiting. */
  run(): void {
    this.#runningCount++;
  }

  /** Queues a call that does not fit. */
  wait(waiter: Waiter): void {
    assert(this.#runningCount > 0, "a call waits only while another one runs");
    (this.#waiting ??= new Set()).add(waiter);
  }

  /** Removes a call, whether it runs or waits. Call it once. */
  leave(waiter: Waiter): void {
    if (this.#waiting?.delete(waiter) !== true) this.#runningCount--;
    assert(this.#runningCount >= 0, "a call leaves its queue once");
    this.advance();
  }

  /** Starts the waiting calls that fit. Returns whether some still wait. */
  advance(): boolean {
    if (this.#waiting === null) return false;
    if (this.#isAdvancing) return true; // `start` may fail the call, which then leaves
    this.#isAdvancing = true;
    for (const waiter of this.#waiting) {
      if (!waiter.fits(this.#runningCount)) break;
      this.#waiting.delete(waiter);
      this.#runningCount++;
      waiter.start();
    }
    if (this.#waiting.size === 0) this.#waiting = null;
    this.#isAdvancing = false;
    return this.#waiting !== null;
  }
}
