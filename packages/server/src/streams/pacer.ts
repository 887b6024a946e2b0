// Spreads the work of many requests over event-loop iterations. One write can wake thousands of blocking queries,
// which would otherwise all serialize their responses before the next heartbeat.

import { nextIteration } from "../scheduling/time-slicing.ts";

const SLICE_MS = 2;

/** A FIFO queue that releases its callers for about 2 ms per iteration. */
export class Pacer {
  #last: Promise<void> = Promise.resolve();
  #sliceEndMs = 0;

  /** Resolves when the caller may do one slice of synchronous work. */
  wait(): Promise<void> {
    // The previous caller resumes before this callback, so its work counts towards the slice.
    return (this.#last = this.#last.then(() =>
      performance.now() < this.#sliceEndMs ? undefined : this.#nextSlice(),
    ));
  }

  async #nextSlice(): Promise<void> {
    await nextIteration();
    this.#sliceEndMs = performance.now() + SLICE_MS;
  }
}
