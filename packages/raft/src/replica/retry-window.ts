// Decides which request IDs the cluster may forget. Each member measures on its own monotonic clock how long it has
// known an ID, so clock skew cannot shorten the window. A restart only lengthens it.

import type { Sessions } from "./sessions.ts";

/** Tracks the age of the request IDs on one member. */
export class RetryWindow {
  readonly #windowMs: number;
  /** The number of IDs that had arrived at each time, oldest first. */
  readonly #samples: { readonly count: number; readonly atMs: number }[] = [];
  #expiredCount = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** Samples the table. Returns the count to release, or null if no release is both needed and allowed. */
  tick({ retention, requests, load }: Sessions, nowMs: number): number | null {
    if (retention === null) return null;
    const samples = this.#samples;
    const count = retention.evicted + requests.size;
    if (count > (samples.at(-1)?.count ?? this.#expiredCount)) samples.push({ count, atMs: nowMs });
    while (samples.length > 0 && nowMs - samples[0]!.atMs >= this.#windowMs)
      this.#expiredCount = samples.shift()!.count;
    return load > 1 && this.#expiredCount > retention.released ? this.#expiredCount : null;
  }
}
