// Lease-based reads (Ongaro's thesis §6.4.1). After a quorum acknowledges a heartbeat, no other leader can be
// elected for a while, so the leader serves reads without another round trip. Both sides must cooperate:
//
//   leader    heartbeat sent ──────────── leaseTicks ────────┤ must contact the quorum again
//   voter            └► acknowledged ─────────────── electionTick ──────────────┤ may vote again
//
// A voter keeps its promise not to vote even if it loses track of the leader, is asked to campaign, changes
// its compatibility mode or restarts. Only a leadership transfer releases it, and the leader revokes its
// lease before it starts one.

/** One node's lease state, as leader and as voter. Times are local ticks since the node was created. */
export class ReadLease {
  #now = 0;
  // Whether `elapse` drives the clock, in which case `tick` is ignored.
  #isElapsing = false;
  // As leader: the send time of the last heartbeat that a quorum acknowledged.
  #heldFrom = Number.NEGATIVE_INFINITY;
  #isRevoked = false;
  // As voter: the time of the last promise. It starts at 0, because the node may have made one just before it
  // restarted.
  #promisedAt = 0;
  readonly #leaseTicks: number;
  readonly #electionTick: number;

  constructor(leaseTicks: number, electionTick: number) {
    this.#leaseTicks = leaseTicks;
    this.#electionTick = electionTick;
  }

  get now(): number {
    return this.#now;
  }

  /** Advances the clock by one tick, unless `elapse` drives it. */
  tick(): void {
    if (!this.#isElapsing) this.#now++;
  }

  /** Advances the clock by `count` ticks of real time, regardless of how many `tick` calls are delivered. */
  elapse(count: number): void {
    this.#isElapsing = true;
    this.#now += count;
  }

  /** Drops the lease when the term or role changes. */
  end(): void {
    this.#heldFrom = Number.NEGATIVE_INFINITY;
    this.#isRevoked = false;
  }

  /**
   * Revokes the lease for the rest of the term. A transferee may win at any time after TimeoutNow is sent,
   * even if the message is delayed.
   */
  revoke(): void {
    this.#isRevoked = true;
  }

  /** Extends the lease after a quorum acknowledged a heartbeat sent at `sentAt`. */
  confirm(sentAt: number): void {
    this.#heldFrom = Math.max(this.#heldFrom, sentAt);
  }

  /** Returns whether the lease is valid, so that no other leader can have been elected. */
  isHeld(): boolean {
    return !this.#isRevoked && this.#now - this.#heldFrom < this.#leaseTicks;
  }

  /** Records that this node acknowledged a leader's heartbeat. */
  promise(): void {
    this.#promisedAt = this.#now;
  }

  /** Returns whether a leader may still rely on this node not voting or campaigning. */
  isPromised(): boolean {
    return this.#now - this.#promisedAt < this.#electionTick;
  }
}
