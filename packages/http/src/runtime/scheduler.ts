// Keeps event-loop iterations short under load by queueing the work that does not fit into a time slice. Hot path.
//
// libuv accepts one connection per listener per iteration, and raft's timers and messages also wait for the current
// iteration to finish. If every readable socket were served at once, a busy member would accept a few connections
// per second and miss its heartbeats. So:
//
// - Requests run immediately until the iteration has used WORK_SLICE_MS. Later requests wait in queues.
// - At the end of each iteration, the queues share one slice equally.
// - If consecutive iterations accept a connection, the listen backlog is probably not empty. All work then waits for
//   up to ACCEPT_SLICE_MS between slices, so that these iterations do nothing but accept.

import process from "node:process";
import { setImmediate } from "node:timers";

/** Time for requests per iteration: a tenth of the default heartbeat interval. */
export const WORK_SLICE_MS = 10;

/** The longest that work waits for the listen backlog to empty before it gets another slice. */
export const ACCEPT_SLICE_MS = 20;

/** Time after the end of a timed iteration in which no timing starts. It saves a `setImmediate` per request. */
export const UNTIMED_MS = 2;

/** Work that waits in a queue. */
export type Task = () => void;

/** How a queue orders its tasks. */
export interface TaskQueueOptions {
  /**
   * `fifo` runs the oldest task first. `both-ends` alternates between the newest and the oldest, so that a health
   * probe does not wait for a whole reconnect storm and no task starves.
   */
  readonly order: "fifo" | "both-ends";
}

/** Tasks of one kind. Each queue gets its own share of a slice, so client requests cannot delay a peer's. */
export class TaskQueue {
  readonly #isFifo: boolean;
  #tasks: Task[] = [];
  #head = 0;
  #isNewestNext = false;

  constructor(options: TaskQueueOptions) {
    this.#isFifo = options.order === "fifo";
  }

  get isEmpty(): boolean {
    return this.#head === this.#tasks.length;
  }

  push(task: Task): void {
    this.#tasks.push(task);
  }

  /** Removes and returns the next task, if there is one. */
  take(): Task | undefined {
    if (this.isEmpty) return undefined;
    this.#isNewestNext = !this.#isFifo && !this.#isNewestNext;
    const task = this.#isNewestNext ? this.#tasks.pop() : this.#tasks[this.#head++];
    if (this.#head * 2 >= this.#tasks.length) {
      this.#tasks = this.#tasks.slice(this.#head);
      this.#head = 0;
    }
    return task;
  }
}

/** Divides the time of one event loop between accepting connections and serving them. */
export class Scheduler {
  readonly #now: () => number;
  /** Queues that have tasks. */
  readonly #queues = new Set<TaskQueue>();
  readonly #background = new TaskQueue({ order: "fifo" });
  /** Whether `#endIteration` is scheduled or its slice is running. */
  #isTiming = false;
  #untimedUntilMs = 0;
  #workUntilMs = 0;
  #hasAccepted = false;
  #hasAcceptedBefore = false;
  #isBacklogged = false;
  #acceptUntilMs: number | null = null;

  /** `now` returns monotonic milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Whether work may run immediately. If not, the caller must `enqueue` it. */
  mayRun(): boolean {
    if (this.#isBacklogged || this.#queues.size > 0) return false;
    const nowMs = this.#now();
    if (this.#isTiming) return nowMs < this.#workUntilMs;
    if (nowMs >= this.#untimedUntilMs) this.#timeIteration();
    return true;
  }

  /** Runs `task` in a slice at the end of this or a later iteration. */
  enqueue(queue: TaskQueue, task: Task): void {
    queue.push(task);
    this.#queues.add(queue);
    if (!this.#isTiming) this.#timeIteration();
  }

  /** Like `setImmediate`, but yields to the listen backlog. For long jobs that do one step per iteration. */
  defer(task: Task): void {
    if (this.#isBacklogged) this.enqueue(this.#background, task);
    else setImmediate(task);
  }

  /** Records that a listener took a connection from its backlog. */
  recordAccept(): void {
    this.#hasAccepted = true;
    if (!this.#isTiming) this.#timeIteration();
  }

  #timeIteration(): void {
    this.#isTiming = true;
    this.#workUntilMs = this.#now() + WORK_SLICE_MS;
    setImmediate(this.#endIteration);
  }

  readonly #endIteration = (): void => {
    this.#isBacklogged = this.#hasAccepted && this.#hasAcceptedBefore;
    this.#hasAcceptedBefore = this.#hasAccepted;
    this.#hasAccepted = false;
    if (this.#isBacklogged) {
      const nowMs = this.#now();
      this.#acceptUntilMs ??= nowMs + ACCEPT_SLICE_MS;
      if (nowMs < this.#acceptUntilMs) {
        this.#timeIteration();
        return;
      }
    }
    this.#acceptUntilMs = null;
    if (this.#queues.size === 0) this.#endSlice();
    else runInSteps(this.#slice());
  };

  /** Runs at least one task of each queue, and yields after each task. */
  *#slice(): Generator<void, void, void> {
    const queues = [...this.#queues];
    for (const queue of queues) {
      const untilMs = this.#now() + WORK_SLICE_MS / queues.length;
      while (!queue.isEmpty) {
        queue.take()?.();
        yield;
        if (this.#now() >= untilMs) break;
      }
      if (queue.isEmpty) this.#queues.delete(queue);
    }
    this.#endSlice();
  }

  #endSlice(): void {
    if (this.#hasAcceptedBefore || this.#queues.size > 0) {
      this.#timeIteration();
      return;
    }
    this.#isTiming = false;
    this.#untimedUntilMs = this.#now() + UNTIMED_MS;
  }
}

/** The scheduler of this thread. All listeners share it, because they share the event loop. */
export const scheduler: Scheduler = new Scheduler(() => performance.now());

/** Lets the microtasks of each step finish before the next step, so that the work of async handlers is timed too. */
function runInSteps(steps: Generator<void, void, void>): void {
  const step = (): void => {
    if (steps.next().done !== true) queueMicrotask(afterMicrotasks);
  };
  // A tick that is requested in a microtask runs when no microtask is left.
  const afterMicrotasks = (): void => process.nextTick(step);
  step();
}
