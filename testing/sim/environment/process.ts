// A simulated process: the clock and event loop of one run of a member. It can be paused, and runs no
// callback after it has exited.

import type { Clock } from "../../../packages/server/src/runtime/clock.ts";
import { EPOCH_MS, type World } from "./world.ts";

/** The shortest timer delay, as in Node.js. */
const MIN_DELAY_MS = 1;
/** The duration of an event-loop iteration. It is constant, so that deferred callbacks keep their order. */
const ITERATION_MS = 0.05;

/** A process in virtual time. */
export class SimProcess implements Clock {
  readonly startMs: number;
  isAlive = true;
  /** The time at which the latest pause ends or ended. */
  pausedUntilMs = 0;
  readonly #world: World;
  readonly #host: { readonly clockOffsetMs: number };
  readonly #exitListeners = new Set<() => void>();
  /** The callbacks that a pause has delayed, oldest first. Each has one pending `#runOldest` event. */
  readonly #backlog: (() => void)[] = [];
  #lastNanos = 0n;

  constructor(world: World, host: { readonly clockOffsetMs: number }) {
    this.#world = world;
    this.#host = host;
    this.startMs = world.nowMs;
  }

  now(): number {
    return this.#world.nowMs - this.startMs;
  }

  unixMs(): number {
    return EPOCH_MS + Math.floor(this.#world.nowMs + this.#host.clockOffsetMs);
  }

  unixNanos(): bigint {
    const nanos = BigInt(this.unixMs()) * 1_000_000n;
    const isSameMs = this.#lastNanos >= nanos && this.#lastNanos - nanos < 1_000_000n;
    this.#lastNanos = isSameMs ? this.#lastNanos + 1n : nanos;
    return this.#lastNanos;
  }

  after(delayMs: number, callback: () => void): () => void {
    let isCancelled = false;
    const fire = (): void => {
      if (!isCancelled) callback();
    };
    if (Number.isFinite(delayMs)) this.#world.after(Math.max(MIN_DELAY_MS, delayMs), () => this.run(fire));
    return () => {
      isCancelled = true;
    };
  }

  defer(callback: () => void): void {
    this.#world.after(ITERATION_MS, () => this.run(callback));
  }

  /**
   * Runs `callback` in this process: now, after the pause, or never if the process has exited. Callbacks keep
   * their order even if the pause is extended, because they deliver the data of TCP streams.
   */
  run(callback: () => void): void {
    if (!this.isAlive) return;
    if (this.pausedUntilMs <= this.#world.nowMs && this.#backlog.length === 0) return callback();
    this.#backlog.push(callback);
    this.#world.at(this.pausedUntilMs, this.#runOldest);
  }

  readonly #runOldest = (): void => {
    if (!this.isAlive) return;
    if (this.pausedUntilMs > this.#world.nowMs) this.#world.at(this.pausedUntilMs, this.#runOldest);
    else this.#backlog.shift()?.();
  };

  /** Stops the process for a while, as SIGSTOP or a suspended VM does. */
  pause(durationMs: number): void {
    this.pausedUntilMs = Math.max(this.pausedUntilMs, this.#world.nowMs + durationMs);
  }

  /** Registers a listener for `exit`, and returns a function that removes it. */
  onExit(listener: () => void): () => void {
    this.#exitListeners.add(listener);
    return () => this.#exitListeners.delete(listener);
  }

  exit(): void {
    this.isAlive = false;
    for (const listener of this.#exitListeners) listener();
    this.#exitListeners.clear();
  }
}
