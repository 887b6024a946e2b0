// A fair queue with limited concurrency. Each name has its own queue and the queues are served round-robin,
// so a brute-force attack on one user does not lock out the others.

import type { EtcdError } from "@kv/store";
import { withResolvers } from "../runtime/with-resolvers.ts";
import { rejection } from "../errors/rejection.ts";

/** Two of the thread pool's four threads, so that WAL fsyncs always find a free one. */
const RUNNING_LIMIT = 2;

/** 256 checks of 50 ms, two at a time, take about as long as the request timeout. */
const WAITING_LIMIT = 256;

interface Waiting {
  readonly begin: () => void;
  readonly reject: (reason: EtcdError) => void;
}

/** Schedules slow tasks fairly by name. */
export class FairQueue {
  /** Non-empty queues by name, in round-robin order. */
  readonly #queues = new Map<string, Waiting[]>();
  #waitingCount = 0;
  #runningCount = 0;

  /**
   * Runs `work` in the queue of `name`, or in a shared queue if it is null.
   *
   * @throws {EtcdError} 300, as a rejection, if the queue is full.
   */
  async take<T>(name: string | null, work: () => Promise<T>): Promise<T> {
    // A finishing task passes its slot directly to the next one.
    if (this.#runningCount < RUNNING_LIMIT) this.#runningCount++;
    else await this.#wait(name);
    try {
      return await work();
    } finally {
      this.#handOver();
    }
  }

  #wait(name: string | null): Promise<void> {
    if (this.#waitingCount >= WAITING_LIMIT && (name === null || !this.#evict(name))) throw overloaded();
    const { promise, resolve, reject } = withResolvers<void>();
    const waiting = { begin: resolve, reject };
    const queue = this.#queues.get(name ?? "");
    if (queue === undefined) this.#queues.set(name ?? "", [waiting]);
    else queue.push(waiting);
    this.#waitingCount++;
    return promise;
  }

  /** Evicts the newest task of the longest queue in favour of a name with fewer tasks. */
  #evict(name: string): boolean {
    const ownCount = this.#queues.get(name)?.length ?? 0;
    let longest: Waiting[] = [];
    for (const queue of this.#queues.values()) if (queue.length > longest.length) longest = queue;
    if (longest.length <= ownCount + 1) return false;
    longest.pop()?.reject(overloaded());
    this.#waitingCount--;
    return true;
  }

  #handOver(): void {
    for (const [name, queue] of this.#queues) {
      const next = queue.shift();
      this.#queues.delete(name);
      if (queue.length > 0) this.#queues.set(name, queue);
      this.#waitingCount--;
      next?.begin();
      return;
    }
    this.#runningCount--;
  }
}

function overloaded(): EtcdError {
  return rejection("overloaded", "etcdserver: too many requests are waiting");
}
