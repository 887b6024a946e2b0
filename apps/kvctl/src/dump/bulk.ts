// Runs many idempotent requests concurrently, and retries them through a leader election or a restart.

import { isTemporary } from "../errors/format-error.ts";

/**
 * Runs `work` for each item, with up to `concurrency` calls in flight. After a failure no new call starts. It
 * waits for the running calls before it throws, so that counts are final and locks are released last.
 */
export async function forEachConcurrently<T>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const rest = items.values(); // a shared iterator, so each item goes to one worker
  let hasFailed = false;
  const workers = Array.from({ length: concurrency }, async () => {
    try {
      for (const item of rest) if (!hasFailed) await work(item);
    } catch (error) {
      hasFailed = true;
      throw error;
    }
  });
  await Promise.allSettled(workers);
  await Promise.all(workers);
}

/** How long an import retries. This is longer than a leader election or a restart takes. */
export const IMPORT_RETRY_TIMEOUT_MS = 15_000;

const RETRY_MS = 200;

/**
 * Returns a wrapper that retries transient errors, such as during an election or a disk stall, until nothing
 * has succeeded for `retryTimeoutMs`. Errors before the first success are not retried, since the endpoint may
 * be wrong.
 */
export function createRetrier(
  retryTimeoutMs: number = IMPORT_RETRY_TIMEOUT_MS,
): <T>(write: () => Promise<T>) => Promise<T> {
  let succeededAtMs = Number.NEGATIVE_INFINITY;
  return async (write) => {
    for (;;) {
      try {
        const result = await write();
        succeededAtMs = performance.now();
        return result;
      } catch (error) {
        if (!isTemporary(error) || performance.now() - succeededAtMs >= retryTimeoutMs) throw error;
      }
      // loaded lazily to keep startup fast
      const { setTimeout: delay } = await import("node:timers/promises");
      await delay(RETRY_MS);
    }
  };
}
