// Slow work in turns: few at once, the others wait. Each name has a queue of its own and the queues take turns, so
// that who tries a thousand passwords of one user keeps nobody else out for long.

import { ErrorCode, EtcdError } from "@kv/store";

/** Two of the four threads of the pool: syncs of the log never find all of them taken. */
const RUNNING_LIMIT = 2;

/** One that comes last waits about as long as any request may: 256 checks of 50 ms, two at a time. */
const WAITING_LIMIT = 256;

interface Waiting {
  readonly begin: () => void;
  readonly refuse: (reason: EtcdError) => void;
}

/** Work that waits for its turn. */
export class Turns {
  /** By name, the one whose turn is next first. None is empty. */
  readonly #queues = new Map<string, Waiting[]>();
  #waitingCount = 0;
  #runningCount = 0;

  /**
   * Does `work` when it is the turn of `name`; null: of nobody in particular.
   *
   * @throws {EtcdError} 300, as a rejection, when too many wait.
   */
  async take<T>(name: string | null, work: () => Promise<T>): Promise<T> {
    // Whoever finishes hands its place over.
    if (this.#runningCount < RUNNING_LIMIT) this.#runningCount++;
    else await this.#wait(name);
    try {
      return await work();
    } finally {
      this.#handOver();
    }
  }

  #wait(name: string | null): Promise<void> {
    if (this.#waitingCount >= WAITING_LIMIT && (name === null || !this.#makeRoom(name))) throw overloaded();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const waiting = { begin: resolve, refuse: reject };
    const queue = this.#queues.get(name ?? "");
    if (queue === undefined) this.#queues.set(name ?? "", [waiting]);
    else queue.push(waiting);
    this.#waitingCount++;
    return promise;
  }

  /** The last in the longest queue gives way to a name with fewer. */
  #makeRoom(name: string): boolean {
    const ownCount = this.#queues.get(name)?.length ?? 0;
    let longest: Waiting[] = [];
    for (const queue of this.#queues.values()) if (queue.length > longest.length) longest = queue;
    if (longest.length <= ownCount + 1) return false;
    longest.pop()?.refuse(overloaded());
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
  return new EtcdError(ErrorCode.RaftInternal, "etcdserver: too many requests are waiting", 0);
}
