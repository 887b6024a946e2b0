// A fair queue with limited concurrency. Each task belongs to several groups, such as its client and the user that it
// names. The task whose groups have asked for the least runs first, and the one whose groups have asked for the most is
// rejected first. So a flood delays only its own tasks, whichever of the groups they have in common.

import type { EtcdError } from "@kv/store";
import { rejection } from "../../errors/rejection.ts";

/** Two of the thread pool's four threads, so that WAL fsyncs always find a free one. */
const RUNNING_LIMIT = 2;

/** 256 checks of 50 ms, two at a time, take about as long as the request timeout. */
const WAITING_LIMIT = 256;

interface Waiting {
  readonly groups: readonly string[];
  readonly begin: () => void;
  readonly reject: (reason: EtcdError) => void;
}

/** Schedules slow tasks fairly by group. */
export class FairQueue {
  /** In order of arrival. */
  readonly #waiting: Waiting[] = [];
  /** The groups of the latest tasks. They still count, so that a client gains nothing by sending one at a time. */
  readonly #started: (readonly string[])[] = [];
  /** The number of waiting and started tasks of each group. */
  readonly #counts = new Map<string, number>();
  #runningCount = 0;

  /**
   * Runs `work` when it is its turn.
   *
   * @throws {EtcdError} 300, as a rejection, if the queue is full.
   */
  async take<T>(groups: readonly string[], work: () => Promise<T>): Promise<T> {
    // A finishing task passes its slot directly to the next one.
    if (this.#runningCount < RUNNING_LIMIT) this.#runningCount++;
    else await this.#wait(groups);
    try {
      return await work();
    } finally {
      this.#handOver();
    }
  }

  #wait(groups: readonly string[]): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.push({ groups, begin: resolve, reject });
    this.#count(groups, 1);
    if (this.#waiting.length > WAITING_LIMIT) {
      const loads = this.#loads();
      const evicted = this.#waiting.splice(loads.lastIndexOf(Math.max(...loads)), 1)[0]!;
      this.#count(evicted.groups, -1);
      evicted.reject(rejection("overloaded", "etcdserver: too many requests are waiting"));
    }
    return promise;
  }

  #handOver(): void {
    const loads = this.#loads();
    const [next] = this.#waiting.splice(loads.indexOf(Math.min(...loads)), 1);
    if (next === undefined) {
      this.#runningCount--;
      this.#started.length = 0;
      this.#counts.clear();
      return;
    }
    if (this.#started.push(next.groups) > WAITING_LIMIT) this.#count(this.#started.shift()!, -1);
    next.begin();
  }

  /** Returns the sum of the group counts of each waiting task. */
  #loads(): number[] {
    return this.#waiting.map(({ groups }) =>
      groups.reduce((sum, group) => sum + this.#counts.get(group)!, 0),
    );
  }

  #count(groups: readonly string[], change: 1 | -1): void {
    for (const group of groups) {
      const count = (this.#counts.get(group) ?? 0) + change;
      if (count > 0) this.#counts.set(group, count);
      else this.#counts.delete(group);
    }
  }
}
