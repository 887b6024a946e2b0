// Statistics for `/v2/stats/leader`: the latency of sending messages to each follower.

import type { FollowerStats } from "../api/server-api.ts";

// etcd reports 2^63 before the first success. A double represents it exactly.
const NO_MINIMUM = 2 ** 63;

/** Records the send latencies and failures of one follower. */
export class FollowerRecorder {
  #current = 0;
  #average = 0;
  #squareSum = 0;
  #minimum = NO_MINIMUM;
  #maximum = 0;
  #success = 0;
  fail = 0;

  succeeded(durationMs: number): void {
    const total = this.#average * this.#success + durationMs;
    this.#success++;
    this.#current = durationMs;
    this.#average = total / this.#success;
    this.#squareSum += durationMs * durationMs;
    this.#minimum = Math.min(this.#minimum, durationMs);
    this.#maximum = Math.max(this.#maximum, durationMs);
  }

  snapshot(): FollowerStats {
    const meanOfSquares = this.#success === 0 ? 0 : this.#squareSum / this.#success;
    return {
      latency: {
        current: this.#current,
        average: this.#average,
        // Rounding can make the variance slightly negative.
        standardDeviation: Math.sqrt(Math.max(0, meanOfSquares - this.#average * this.#average)),
        minimum: this.#minimum,
        maximum: this.#maximum,
      },
      fail: this.fail,
      success: this.#success,
    };
  }
}
