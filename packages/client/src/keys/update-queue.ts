// Runs a client's updates of one key in turn. Each is a read and a swap, so n concurrent ones would take n² requests.

import { pause } from "../runtime/clock.ts";
import type { Clock } from "../runtime/clock.ts";

/** The updates in progress. */
export class UpdateQueue {
  readonly #clock: Clock;
  /** Resolves when all updates of a key so far have ended. */
  readonly #tails = new Map<string, Promise<unknown>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `update` after the key's earlier ones, or after `waitMs`, so that an outage does not add up their timeouts. */
  run<T>(key: string, waitMs: number, signal: AbortSignal | undefined, update: () => Promise<T>): Promise<T> {
    const earlier = this.#tails.get(key);
    const result =
      earlier === undefined ? update() : pause(this.#clock, waitMs, signal ?? [], earlier).then(update);
    const tail: Promise<unknown> = Promise.allSettled([earlier, result]).then(
      () => this.#tails.get(key) === tail && this.#tails.delete(key),
    );
    this.#tails.set(key, tail);
    return result;
  }
}
