// Delays the cancellation of a write that creates a key. If the request were aborted immediately, the cleanup
// could overtake it on another connection and find nothing to delete.

import { linkSignals } from "../link-signals.ts";

/** How long a cancelled call waits for its write. An outage must not block a shutdown. */
const GRACE_MS = 1_000;

/**
 * Calls `write` with a signal that aborts {@link GRACE_MS} after `signal`. If it does, the write may still be
 * applied, and this calls `onAbandoned`.
 *
 * @throws signal.reason even if the write has succeeded, so the caller must then delete the key
 */
export async function finishWrite<T>(
  signal: AbortSignal | undefined,
  write: (signal: AbortSignal | undefined) => Promise<T>,
  onAbandoned?: () => void,
): Promise<T> {
  if (signal === undefined) return write(undefined);
  signal.throwIfAborted();
  const scope = new AbortController();
  let release: (() => void) | undefined;
  const startGrace = (): void => {
    release = linkSignals(scope, AbortSignal.timeout(GRACE_MS));
  };
  signal.addEventListener("abort", startGrace, { once: true });
  try {
    return await write(scope.signal);
  } finally {
    signal.removeEventListener("abort", startGrace);
    release?.();
    if (scope.signal.aborted) onAbandoned?.();
    signal.throwIfAborted();
  }
}
