// Delays the start of calls while the stream budget is short, because a waiting call takes a fraction of a running one's
// memory. Each method of a connection has its own queue, so a burst of writes never delays a read or a keep-alive. A
// parked call, such as a watch or a lock's waiter, may last indefinitely, so it leaves its queue. Hot path.

import { ChurnMap } from "../../runtime/churn-map.ts";
import { BUFFERED_RESPONSES_BYTES, FREE_RESPONSE_BYTES, mayStartCall } from "./limits.ts";
import { MemoryQueue, type Waiter } from "./memory-queue.ts";

/** The calls of this process that have started, and have neither finished nor parked. */
let activeCount = 0;

/** Returns the size up to which all active calls can buffer their responses at once. A larger one must be streamed. */
export function responseShareBytes(): number {
  return Math.max(FREE_RESPONSE_BYTES, BUFFERED_RESPONSES_BYTES / activeCount);
}

/** The queues of one connection. */
export class CallQueues {
  /** Invariant: each queue has a running call. */
  readonly byMethod: ChurnMap<string, MemoryQueue> = new ChurnMap();

  /** Whether a new call may start without waiting. */
  mayStart(method: string): boolean {
    return mayStartCall(this.byMethod.get(method)?.runningCount ?? 0, activeCount);
  }

  /** Starts the calls for which other connections have freed memory. Returns whether some still wait. */
  advance(): boolean {
    let hasWaiters = false;
    for (const [, queue] of this.byMethod) hasWaiters = queue.advance() || hasWaiters;
    return hasWaiters;
  }
}

/** A call in the queue of its method. */
export class QueuedCall implements Waiter {
  #state: "waiting" | "active" | "left";
  readonly #queues: CallQueues;
  readonly #method: string;
  readonly #queue: MemoryQueue;
  readonly #onStart: (() => void) | null;

  /** If `onStart` is given, the call waits, which requires that `queues.mayStart` is false. */
  constructor(queues: CallQueues, method: string, onStart: (() => void) | null) {
    let queue = queues.byMethod.get(method);
    if (queue === undefined) queues.byMethod.set(method, (queue = new MemoryQueue()));
    this.#queues = queues;
    this.#method = method;
    this.#queue = queue;
    this.#onStart = onStart;
    this.#state = onStart === null ? "active" : "waiting";
    if (onStart !== null) queue.wait(this);
    else {
      queue.run();
      activeCount++;
    }
  }

  get isWaiting(): boolean {
    return this.#state === "waiting";
  }

  fits(runningCount: number): boolean {
    return mayStartCall(runningCount, activeCount);
  }

  start(): void {
    this.#state = "active";
    activeCount++;
    this.#onStart?.();
  }

  /** Call it when the call has finished or parked. It is idempotent. */
  leave(): void {
    if (this.#state === "left") return;
    if (this.#state === "active") activeCount--;
    this.#state = "left";
    this.#queue.leave(this);
    if (this.#queue.runningCount === 0) this.#queues.byMethod.delete(this.#method);
  }
}
