// The simulation's scheduler. It runs events one at a time in virtual time, and lets the driver's promises
// settle between them. Microtask order is deterministic.

import { Coverage } from "./coverage.ts";
import { EventQueue } from "./event-queue.ts";

/** Microtask rounds to run after an event. Must exceed the driver's longest promise chain. */
const MICROTASK_ROUNDS = 10;
const RESOLVED = Promise.resolve();

/** A violated invariant. */
export interface Violation {
  /** The invariant's name, which is stable for each kind of failure. */
  readonly invariant: string;
  readonly text: string;
  readonly timeMs: number;
  /** Number of events executed up to the violation. */
  readonly step: number;
}

/** Holds a simulation's virtual time, pending events and first violation. */
export class World {
  readonly coverage: Coverage = new Coverage();
  nowMs = 0;
  stepCount = 0;
  violation: Violation | null = null;
  readonly #queue = new EventQueue();
  #momentCount = 0;
  #isSettled = true;

  /** Schedules `run` after `delayMs`. */
  after(delayMs: number, run: () => void): void {
    this.#queue.push(this.nowMs + delayMs, run);
  }

  /** Marks that the current event may have settled promises. */
  unsettle(): void {
    this.#isSettled = false;
  }

  /** Returns an increasing sequence number, which orders client calls and returns. */
  nextMoment(): number {
    return ++this.#momentCount;
  }

  /** Records the first violation, which stops the simulation. */
  violate(invariant: string, text: string): void {
    this.violation ??= { invariant, text, timeMs: this.nowMs, step: this.stepCount };
  }

  /** Runs events up to `untilMs`. Stops early on a violation or when `isDone` returns true. */
  async run(untilMs: number, isDone: () => boolean = () => false): Promise<void> {
    while (this.violation === null && this.#queue.nextTimeMs <= untilMs && !isDone()) {
      const event = this.#queue.pop();
      if (event === null) return;
      this.nowMs = event.timeMs;
      this.stepCount++;
      event.run();
      if (this.#isSettled) continue;
      this.#isSettled = true;
      for (let i = 0; i < MICROTASK_ROUNDS; i++) await RESOLVED;
    }
    if (this.violation === null && this.#queue.nextTimeMs > untilMs) this.nowMs = untilMs;
  }
}
