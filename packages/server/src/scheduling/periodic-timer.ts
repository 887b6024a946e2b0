// Runs many periodic tasks from one timer. An idle process wakes up with cold CPU caches, so a wake-up costs far more
// than the tasks that it runs.

import type { Clock } from "../runtime/clock.ts";

/** The timer's period. It equals the default heartbeat interval, so that raft's tick can share the wake-up. */
export const PERIOD_MS = 100;

/** A task and its interval, which must be a multiple of `PERIOD_MS`. */
export type PeriodicTask = readonly [intervalMs: number, run: () => void];

/** Runs tasks from construction until `stop`. After a process pause, each overdue task runs once. */
export class PeriodicTimer {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #tasks: { readonly periods: number; readonly run: () => void; left: number }[];
  #dueMs: number;
  #longestDelayMs = 0;
  #cancel: () => void;

  /** The timer fires a whole number of periods after `originMs`, and does not drift. */
  constructor(clock: Pick<Clock, "now" | "after">, originMs: number, tasks: readonly PeriodicTask[]) {
    this.#clock = clock;
    this.#tasks = tasks.map(([ms, run]) => ({ periods: ms / PERIOD_MS, left: ms / PERIOD_MS, run }));
    const nowMs = clock.now();
    const delayMs = PERIOD_MS - ((nowMs - originMs) % PERIOD_MS);
    this.#dueMs = nowMs + delayMs;
    this.#cancel = clock.after(delayMs, this.#onTimer);
  }

  /** Returns how late the timer has fired at most since the last call, which measures event-loop stalls. */
  takeLongestDelayMs(): number {
    const delayMs = this.#longestDelayMs;
    this.#longestDelayMs = 0;
    return delayMs;
  }

  stop(): void {
    this.#cancel();
    this.#tasks.length = 0;
  }

  readonly #onTimer = (): void => {
    const nowMs = this.#clock.now();
    const lateMs = nowMs - this.#dueMs;
    this.#longestDelayMs = Math.max(this.#longestDelayMs, lateMs);
    // A whole period follows a pause, so that the input from the pause is read before the tasks run again.
    const periods = lateMs < PERIOD_MS ? 1 : 1 + Math.ceil(lateMs / PERIOD_MS);
    this.#dueMs += periods * PERIOD_MS;
    this.#cancel = this.#clock.after(this.#dueMs - nowMs, this.#onTimer);
    for (const task of this.#tasks) {
      task.left -= periods;
      if (task.left > 0) continue;
      task.left = task.periods;
      task.run();
    }
  };
}
