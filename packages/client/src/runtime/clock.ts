// The client's timer abstraction, which lets tests run in virtual time.

import { startTimer } from "@kv/shared/timer";
import { shared } from "./brand.ts";

/** A source of one-shot timers. */
export interface Clock {
  /** Calls `callback` once after `delayMs`. Returns a function that cancels the timer. */
  after(delayMs: number, callback: () => void): () => void;
  /** Returns monotonic time. Without it, a lock or lease notices its deadline only when a timer fires. */
  monotonicMs?(): number;
}

/** The real clock. It accepts any delay, and a delay of Infinity never fires. */
export const systemClock: Clock = shared<Clock>("systemClock", {
  monotonicMs: () => performance.now(),
  after: startTimer,
});

const unreferencedClock: Clock = {
  after(delayMs, callback) {
    const timeout = AbortSignal.timeout(delayMs);
    timeout.addEventListener("abort", callback);
    return () => timeout.removeEventListener("abort", callback);
  },
};

/** Returns `clock`, or for the system clock a variant whose timers do not keep the process alive. */
export function inBackground(clock: Clock): Clock {
  return clock === systemClock ? unreferencedClock : clock;
}

/** Returns the clock's monotonic time, or the system's if a custom clock has none. */
export function monotonicMs(clock: Clock): number {
  return clock.monotonicMs?.() ?? performance.now();
}

/**
 * Waits until `delayMs` has elapsed or `until` settles.
 *
 * @throws signal.reason as soon as any signal aborts
 */
export async function pause(
  clock: Clock,
  delayMs: number,
  signal: AbortSignal | readonly AbortSignal[],
  until?: Promise<unknown>,
): Promise<void> {
  const signals = [signal].flat();
  const { promise, resolve } = Promise.withResolvers<void>();
  const wake = (): void => resolve();
  for (const one of signals) one.addEventListener("abort", wake, { once: true });
  const cancel = clock.after(delayMs, wake);
  until?.then(wake, wake);
  if (!signals.some(({ aborted }) => aborted)) await promise;
  cancel();
  for (const one of signals) one.removeEventListener("abort", wake);
  for (const one of signals) one.throwIfAborted();
}

/**
 * Waits for `work` without a timer, because a custom clock may fire an infinite one immediately.
 *
 * @throws signal.reason, while `work` continues
 */
export async function abortable(work: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  await pause({ after: () => () => undefined }, Infinity, signal ?? [], work);
  await work;
}
