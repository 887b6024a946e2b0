// Finds a time among the leader's timestamps. The leader's clock may have been wrong for a while, so the timestamps can
// pass one time more than once.

/** How long a timestamp stands for the state. There are none without a leader, or in etcd 3 while no key has a TTL. */
const TIMESTAMP_AGE_MAX_MS = 2_000;

/** The leader's clock at a position in the history. */
export interface Timestamp {
  /** A raft index or a store index. */
  readonly position: number;
  readonly unixMs: number;
}

/** Narrows a time down to the range between two timestamps. */
export class TimeSearch {
  /** The timestamp that precedes the first later one, or null if the first timestamp is already later. */
  from: Timestamp | null = null;
  /** The timestamp from which all are later, or null if the last timestamp is earlier. */
  to: Timestamp | null = null;
  /** The last timestamp that was added. */
  last: Timestamp | null = null;
  readonly #unixMs: number;
  #hasPassed = false;
  #hasSteppedBack = false;

  constructor(unixMs: number) {
    this.#unixMs = unixMs;
  }

  /** Whether `from` gives the state at the time. Otherwise it does so only if the keys did not change until `to`. */
  get isExact(): boolean {
    if (this.from === null || this.#hasSteppedBack) return false;
    return this.#unixMs - this.from.unixMs <= TIMESTAMP_AGE_MAX_MS;
  }

  /** Adds the next timestamp, in the order of the history. */
  add(timestamp: Timestamp): void {
    this.last = timestamp;
    if (timestamp.unixMs > this.#unixMs) {
      this.#hasPassed = true;
      this.to ??= timestamp;
      return;
    }
    if (this.#hasPassed) this.#hasSteppedBack = true;
    else this.from = timestamp;
    this.to = timestamp.unixMs === this.#unixMs ? timestamp : null;
  }
}
