// Finds a time among the leader's timestamps. The leader's clock may have been wrong for a while, so the timestamps can
// pass one time more than once, or skip it.
//
//   fast    10 11 | 72 73 | 14 15      a jump, then a step back
//   slow    70 71 | 12 13 | 74 75      a step back, then a jump
//
// An outage is a jump too, so each jump near a step back is only a possible explanation. The timestamps between the
// two get a range of true times, which covers every explanation.

/** How long a timestamp stands for the state. There are none without a leader, or in etcd 3 while no key has a TTL. */
const TIMESTAMP_AGE_MAX_MS = 2_000;
/** A clock that was wrong for longer counts as right, until it steps. */
const WRONG_CLOCK_MAX_MS = 3_600_000;
/** A jump that exceeds a step back by at most this factor is no coincidence. */
const MATCH_RATIO = 1.1;

/** The leader's clock at a position in the history. */
export interface Timestamp {
  /** A raft index or a store index. */
  readonly position: number;
  readonly unixMs: number;
}

/** Offsets into the timestamps, or -1 for none. */
interface Range {
  readonly from: number;
  readonly to: number;
  readonly isExact: boolean;
}

/** The timestamps from `start` up to `end` may need a correction from `minMs` to `maxMs`. */
interface Explanation {
  readonly start: number;
  readonly end: number;
  readonly minMs: number;
  readonly maxMs: number;
  readonly isMatch: boolean;
}

/** Narrows a time down to the range between two timestamps. Add all timestamps before reading the result. */
export class TimeSearch {
  readonly #unixMs: number;
  #positions: number[] = [];
  #times: number[] = [];
  #cached: Range | null = null;

  constructor(unixMs: number) {
    this.#unixMs = unixMs;
  }

  /** The timestamp up to which none is later than the time, or null if the first one may be. */
  get from(): Timestamp | null {
    return this.#at(this.#range.from);
  }

  /** The timestamp from which none is earlier than the time, or null if the last one may be. */
  get to(): Timestamp | null {
    return this.#at(this.#range.to);
  }

  get first(): Timestamp | null {
    return this.#at(0);
  }

  get last(): Timestamp | null {
    return this.#at(this.#times.length - 1);
  }

  /** Whether `from` gives the state at the time. Otherwise it does so only if the keys did not change until `to`. */
  get isExact(): boolean {
    return this.#range.isExact;
  }

  /** Whether timestamps before the first one could change the result. */
  get needsEarlier(): boolean {
    const { from } = this.#range;
    const times = this.#times;
    if (from < 0) return true;
    if (times[from]! - times[0]! > WRONG_CLOCK_MAX_MS) return false;
    return times.some((time, at) => at > from && Math.abs(time - times[at - 1]!) > TIMESTAMP_AGE_MAX_MS);
  }

  /** Adds the next timestamp, in the order of the history. */
  add({ position, unixMs }: Timestamp): void {
    this.#positions.push(position);
    this.#times.push(unixMs);
    this.#cached = null;
  }

  /** Adds the timestamps of a search whose history directly precedes this one. */
  prepend(earlier: TimeSearch): void {
    this.#positions = earlier.#positions.concat(this.#positions);
    this.#times = earlier.#times.concat(this.#times);
    this.#cached = null;
  }

  #at(offset: number): Timestamp | null {
    const unixMs = this.#times[offset];
    return unixMs === undefined ? null : { position: this.#positions[offset]!, unixMs };
  }

  get #range(): Range {
    if (this.#cached !== null) return this.#cached;
    const unixMs = this.#unixMs;
    const [earliest, latest] = this.#trueTimes();
    const firstLater = latest.findIndex((time) => time > unixMs);
    const from = (firstLater < 0 ? latest.length : firstLater) - 1;
    const lastEarlier = earliest.findLastIndex((time) => time <= unixMs);
    const to = earliest[lastEarlier] === unixMs ? lastEarlier : lastEarlier + 1;
    const hasSteppedBack = latest.findLastIndex((time) => time <= unixMs) > from;
    const isExact = from >= 0 && !hasSteppedBack && unixMs - earliest[from]! <= TIMESTAMP_AGE_MAX_MS;
    return (this.#cached = { from, to, isExact });
  }

  /** Returns the lower and the upper bound of each timestamp's true time. */
  #trueTimes(): [Float64Array, Float64Array] {
    const times = this.#times;
    const [earliest, latest] = [Float64Array.from(times), Float64Array.from(times)];
    const isExplained = new Uint8Array(times.length);
    for (let step = 1; step < times.length; step++) {
      if (times[step - 1]! - times[step]! <= TIMESTAMP_AGE_MAX_MS) continue;
      const explanations = [...this.#explain(step, -1), ...this.#explain(step, 1)];
      for (const { start, end, minMs, maxMs, isMatch } of explanations)
        for (let at = start; at < end; at++) {
          // Only a sole, matching explanation rules out that the timestamp is right.
          if (isMatch && explanations.length === 1 && isExplained[at] === 0)
            [earliest[at], latest[at]] = [Infinity, -Infinity];
          earliest[at] = Math.min(earliest[at]!, times[at]! + minMs);
          latest[at] = Math.max(latest[at]!, times[at]! + maxMs);
          isExplained[at] = 1;
        }
    }
    return [earliest, latest];
  }

  /** Yields the jumps that can explain a step back: earlier ones for a fast clock, or later ones for a slow clock. */
  *#explain(step: number, direction: -1 | 1): Generator<Explanation> {
    const times = this.#times;
    const stepMs = times[step - 1]! - times[step]!;
    const edgeMs = times[direction < 0 ? step - 1 : step]!;
    for (let jump = step + direction; jump > 0 && jump < times.length; jump += direction) {
      if (Math.abs(times[direction < 0 ? jump : jump - 1]! - edgeMs) > WRONG_CLOCK_MAX_MS) return;
      const jumpMs = times[jump]! - times[jump - 1]!;
      if (jumpMs < stepMs) continue;
      // The change log omits the timestamps between two that have the same position.
      const isMatch = jumpMs <= stepMs * MATCH_RATIO && this.#positions[jump] !== this.#positions[jump - 1];
      yield direction < 0
        ? { start: jump, end: step, minMs: -jumpMs, maxMs: -stepMs, isMatch }
        : { start: step, end: jump, minMs: stepMs, maxMs: jumpMs, isMatch };
    }
  }
}
