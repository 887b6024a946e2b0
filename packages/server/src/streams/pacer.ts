// Spreads the work of many requests over event-loop iterations. One write can wake thousands of blocking queries,
// which would otherwise all serialize their responses before the next heartbeat.

import { nextIteration } from "../scheduling/time-slicing.ts";

const SLICE_MS = 2;

/** Releases its waiters for about 2 ms per iteration. Callers take turns, however many requests each has. */
export class Pacer {
  /** The queues that are not empty, in the order of their turns. */
  readonly #queues = new Map<string, (() => void)[]>();
  #last: Promise<void> = Promise.resolve();
  #sliceEndMs = 0;

  /** Resolves when a request may do one slice of synchronous work. `caller` is its `clientIdentity`. */
  wait(caller: string): Promise<void> {
    // The previous waiter resumes before this callback, so its work counts towards the slice.
    this.#last = this.#last.then(() =>
      performance.now() < this.#sliceEndMs ? this.#releaseNext() : this.#nextSlice(),
    );
    return new Promise((resolve) => {
      const queue = this.#queues.get(caller);
      if (queue === undefined) this.#queues.set(caller, [resolve]);
      else queue.push(resolve);
    });
  }

  async #nextSlice(): Promise<void> {
    await nextIteration();
    this.#sliceEndMs = performance.now() + SLICE_MS;
    this.#releaseNext();
  }

  #releaseNext(): void {
    const [caller, queue] = this.#queues.entries().next().value!;
    queue.shift()!();
    this.#queues.delete(caller);
    if (queue.length > 0) this.#queues.set(caller, queue);
  }
}
