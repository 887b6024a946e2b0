// The clock of a simulated process. It can be skewed or paused, and runs no callbacks after a kill.

import type { Clock } from "../node/index.ts";
import type { RandomStream } from "./random-stream.ts";
import type { World } from "./world.ts";

/** Minimum timer delay. A shorter one could fire repeatedly without advancing time. */
const SHORTEST_DELAY_MS = 0.001;
/** Maximum duration of an event-loop iteration. */
const ITERATION_MAX_MICROS = 400;

/** A `Clock` in virtual time for one incarnation of a node. */
export class SimClock implements Clock {
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #rate: number;
  #pausedUntilMs = 0;
  #isDead = false;

  /** @param rate the clock's speed, where 2 is twice as fast as virtual time. */
  constructor(world: World, random: RandomStream, rate: number) {
    this.#world = world;
    this.#random = random;
    this.#rate = rate;
  }

  /** Whether the process is still alive. */
  get isAlive(): boolean {
    return !this.#isDead;
  }

  now(): number {
    return this.#world.nowMs * this.#rate;
  }

  after(delayMs: number, callback: () => void): () => void {
    let isCancelled = false;
    this.#world.after(Math.max(SHORTEST_DELAY_MS, delayMs / this.#rate), () => {
      if (!isCancelled) {
        this.run(() => {
          if (!isCancelled) callback();
        });
      }
    });
    return () => {
      isCancelled = true;
    };
  }

  defer(callback: () => void): void {
    this.#world.after(this.#random.between(1, ITERATION_MAX_MICROS) / 1000, () => this.run(callback));
  }

  /** Runs `callback` in this process: immediately, after a pause ends, or never if it was killed. */
  run(callback: () => void): void {
    if (this.#isDead) return;
    const waitMs = this.#pausedUntilMs - this.#world.nowMs;
    if (waitMs > 0) {
      this.#world.after(waitMs, () => this.run(callback));
      return;
    }
    this.#world.unsettle();
    callback();
  }

  /** Pauses the process. */
  pause(durationMs: number): void {
    this.#pausedUntilMs = this.#world.nowMs + durationMs;
  }

  /** Ends the pause. Callbacks that were already deferred still run at its original end. */
  resume(): void {
    this.#pausedUntilMs = 0;
  }

  /** Kills the process. */
  kill(): void {
    this.#isDead = true;
  }
}
