// An open-loop write load that records failures. Each value is written once, to its own in-order key, so both
// lost and duplicated writes are detectable.

import { setTimeout as delay } from "node:timers/promises";
import { keys } from "./keys.ts";

const DIRECTORY = "/steady";

/** Creates an in-order key. Rejects if the write is not acknowledged. */
export type WriteInOrder = (directory: string, value: string) => Promise<unknown>;

/** Starts a write every `everyMs` milliseconds until `stop` is called. */
export class SteadyWriters {
  /** The errors of failed writes, in the order in which they failed. */
  readonly failures: string[] = [];
  readonly #acknowledged = new Set<string>();
  readonly #inFlight = new Set<Promise<void>>();
  readonly #done: Promise<void>;
  #isStopped = false;
  #startedCount = 0;
  #onAcknowledged: () => void = () => {};

  /** Uses the writers round-robin. */
  constructor(writers: readonly WriteInOrder[], everyMs: number) {
    this.#done = this.#run(writers, everyMs);
  }

  /** Resolves when `count` writes that start after this call have been acknowledged. */
  async more(count: number): Promise<void> {
    const first = this.#startedCount;
    const isEnough = (): boolean =>
      [...this.#acknowledged].filter((value) => Number(value) >= first).length >= count;
    while (!isEnough()) {
      await new Promise<void>((resolve) => {
        this.#onAcknowledged = resolve;
      });
    }
  }

  /** Stops starting writes and waits for those in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
    await Promise.all(this.#inFlight);
  }

  /** Returns the acknowledged values that the server lacks, and the values that it has more than once. */
  async faults(baseUrl: string): Promise<{ readonly lost: string[]; readonly duplicated: string[] }> {
    const { body } = await keys("GET", baseUrl, `${DIRECTORY}?quorum=true`);
    const found = (body.node?.nodes ?? []).map(({ value }) => value ?? "");
    const distinct = new Set(found);
    return {
      lost: [...this.#acknowledged].filter((value) => !distinct.has(value)),
      duplicated: [...distinct].filter((value) => found.indexOf(value) !== found.lastIndexOf(value)),
    };
  }

  async #run(writers: readonly WriteInOrder[], everyMs: number): Promise<void> {
    while (!this.#isStopped) {
      const write = writers[this.#startedCount % writers.length];
      if (write === undefined) throw new Error("there is no writer");
      const pending = this.#write(write, String(this.#startedCount++));
      this.#inFlight.add(pending);
      void pending.then(() => this.#inFlight.delete(pending));
      await delay(everyMs);
    }
  }

  async #write(write: WriteInOrder, value: string): Promise<void> {
    try {
      await write(DIRECTORY, value);
      this.#acknowledged.add(value);
      this.#onAcknowledged();
    } catch (error) {
      this.failures.push(`${value}: ${String(error)}`);
    }
  }
}
