// The loop of optimistic concurrency control, shared by `transact`, `TypedKey.update` and `Counter`.

import type { RetryDeps } from "../retry.ts";
import { monotonicMs, pause } from "../runtime/clock.ts";

/** The result of an attempt that wrote nothing, because another write came after its read. */
export const CONFLICT: unique symbol = Symbol("conflict");

/**
 * The backoff windows after consecutive conflicts, in multiples of the lost attempt's duration. The last one repeats.
 *
 * n contenders need a window of about n attempts, and each smaller window costs most of them another attempt. The first
 * three are small, because a few conflicts in a row are common even under light load. Measured with `pnpm bench recipes`,
 * with and without `--latency`.
 */
const WINDOWS = [0, 0.5, 2, 64, 128];
const WINDOW_MAX_MS = 10_000;

/**
 * Repeats `attempt` with backoff until it returns something other than {@link CONFLICT}.
 *
 * @throws whatever `attempt` throws
 * @throws signal.reason
 */
export async function retryOnConflict<T>(
  { clock, random, closed }: RetryDeps,
  signal: AbortSignal | undefined,
  attempt: () => Promise<T | typeof CONFLICT>,
): Promise<T> {
  const signals = [signal, closed].filter((one) => one !== undefined);
  for (let position = 0; ; position = Math.min(position + 1, WINDOWS.length - 1)) {
    for (const one of signals) one.throwIfAborted();
    const startMs = monotonicMs(clock);
    const result = await attempt();
    if (result !== CONFLICT) return result;
    const windowMs = Math.max(1, monotonicMs(clock) - startMs) * WINDOWS[position]!;
    await pause(clock, random() * Math.min(windowMs, WINDOW_MAX_MS), signals);
  }
}
