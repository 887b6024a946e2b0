// Measures the ticks by which a leader advances the lease clock.
//
// A lease must not expire early, so no interval of real time may be counted twice. A tick therefore covers only
// monotonic time during which this member was the leader of the term in which the tick is proposed.

import { LEASE_LIMITS } from "@kv/store/internal";

export interface LeaseTickerDeps {
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /**
   * Returns raft's term if this member is its leader, otherwise null. A cached value will not do: a deposed leader
   * would forward its tick to the new one.
   */
  readonly leaderTerm: () => number | null;
}

/** The leader's position on the lease clock. */
export class LeaseTicker {
  readonly #deps: LeaseTickerDeps;
  #term: number | null = null;
  #countedUntilMs = 0;

  constructor(deps: LeaseTickerDeps) {
    this.#deps = deps;
  }

  /** Starts measuring if this member has become the leader of a new term. */
  observeTerm(): void {
    const term = this.#deps.leaderTerm();
    if (term === this.#term) return;
    this.#term = term;
    this.#countedUntilMs = this.#deps.now();
  }

  /** Returns the whole milliseconds since the previous tick, or 0 on a follower. Propose the tick immediately. */
  tick(): number {
    this.observeTerm();
    if (this.#term === null) return 0;
    const elapsedMs = Math.floor(this.#deps.now() - this.#countedUntilMs);
    this.#countedUntilMs += elapsedMs;
    // The rest of a long pause is dropped, because clients could not renew during it.
    return Math.min(elapsedMs, LEASE_LIMITS.tickMs);
  }
}
