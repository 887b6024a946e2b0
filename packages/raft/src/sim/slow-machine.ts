// Simulates an asynchronous state machine, such as one backed by a database.

import type { AsyncStateMachine, StateMachine } from "../node/index.ts";
import type { ConfChange, Entry, Snapshot } from "../types.ts";
import type { RandomStream } from "./random-stream.ts";
import type { SimClock } from "./sim-clock.ts";

/** Wraps `machine` and delays each call by up to `maxDelayMs`. */
export class SlowMachine implements AsyncStateMachine {
  readonly #machine: StateMachine;
  readonly #clock: SimClock;
  readonly #random: RandomStream;
  readonly #maxDelayMs: number;

  constructor(machine: StateMachine, clock: SimClock, random: RandomStream, maxDelayMs: number) {
    this.#machine = machine;
    this.#clock = clock;
    this.#random = random;
    this.#maxDelayMs = maxDelayMs;
  }

  apply(entries: readonly Entry[]): Promise<readonly unknown[]> {
    return this.#later(() => this.#machine.apply(entries));
  }

  applyConfChange(change: ConfChange): ConfChange {
    return this.#machine.applyConfChange(change);
  }

  restore(snapshot: Snapshot): Promise<void> {
    return this.#later(() => this.#machine.restore(snapshot));
  }

  #later<Result>(work: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#clock.after(this.#random.below(this.#maxDelayMs), () => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      });
    });
  }
}
