// Holds a client's writes while a new watch learns the store index at which it starts. A write that is sent afterwards
// gets a higher index, so the watch contains it.

import { pause } from "../runtime/clock.ts";
import type { Clock } from "../runtime/clock.ts";
import type { RequestOptions } from "./api-request.ts";

/** The longest delay of a write, so that a slow watch cannot stall the client. */
const WAIT_MAX_MS = 1_000;

/** The reads that one client's writes wait for. */
export class WriteGate {
  readonly #clock: Clock;
  readonly #reads = new Set<Promise<unknown>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a write must call {@link pass}. */
  get isClosed(): boolean {
    return this.#reads.size > 0;
  }

  /** Holds writes until `read` settles. Returns its result, or null if a write has stopped waiting for it. */
  async during<T>(read: Promise<T>): Promise<T | null> {
    this.#reads.add(read);
    try {
      const result = await read;
      return this.#reads.has(read) ? result : null;
    } finally {
      this.#reads.delete(read);
    }
  }

  /** Waits for the reads that are in flight. */
  async pass({ signal, timeoutMs }: RequestOptions): Promise<void> {
    const reads = [...this.#reads];
    const waitMs = Math.min(timeoutMs || Infinity, WAIT_MAX_MS);
    await pause(this.#clock, waitMs, signal ?? [], Promise.allSettled(reads));
    for (const read of reads) this.#reads.delete(read);
  }
}
