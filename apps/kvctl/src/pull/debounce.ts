// Runs one update at a time after bursts of changes, and retries a failed update.

/** A burst is over after this long without a change. */
const QUIET_MS = 200;
/** Continuous changes delay an update by at most this long. */
const DELAY_MAX_MS = 2_000;
const RETRY_MIN_MS = 1_000;
const RETRY_MAX_MS = 30_000;

/**
 * Calls `update` immediately, and then after changes, until `stop` aborts. `update` returns whether it succeeded.
 * `subscribe` returns a function that unsubscribes.
 */
export async function runDebounced(
  subscribe: (onChange: () => void) => () => void,
  update: () => Promise<boolean>,
  stop: AbortSignal,
): Promise<void> {
  let dueMs = 0;
  let latestMs = Infinity;
  let retryMs = RETRY_MIN_MS;
  let resume: (() => void) | null = null;
  const wake = (): void => resume?.();
  const unsubscribe = subscribe(() => {
    latestMs = Math.min(latestMs, performance.now() + DELAY_MAX_MS);
    dueMs = Math.min(latestMs, performance.now() + QUIET_MS);
    wake();
  });
  stop.addEventListener("abort", wake);
  try {
    while (!stop.aborted) {
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) {
        const timer = waitMs === Infinity ? undefined : setTimeout(wake, waitMs);
        await new Promise<void>((resolve) => (resume = resolve));
        clearTimeout(timer);
        continue;
      }
      dueMs = latestMs = Infinity;
      if (await update()) retryMs = RETRY_MIN_MS;
      else {
        dueMs = Math.min(dueMs, performance.now() + retryMs);
        retryMs = Math.min(2 * retryMs, RETRY_MAX_MS);
      }
    }
  } finally {
    unsubscribe();
    stop.removeEventListener("abort", wake);
  }
}
