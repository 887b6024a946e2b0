// Delays the cancellation of a write that creates a key. If the request were aborted immediately, the cleanup
// could overtake it on another connection and find nothing to delete.

import { ClientError, EtcdError } from "../errors.ts";
import { linkSignals } from "../link-signals.ts";

/** How long a cancelled call waits for its write. An outage must not block a shutdown. */
const GRACE_MS = 1_000;

/**
 * Calls `write` with a signal that aborts {@link GRACE_MS} after `signal`. If a cancelled write may still be
 * applied, this calls `onAbandoned`.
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
  let isUnknown = false;
  try {
    return await write(scope.signal);
  } catch (error) {
    isUnknown = isOutcomeUnknown(error);
    throw error;
  } finally {
    signal.removeEventListener("abort", startGrace);
    release?.();
    if (scope.signal.aborted || (signal.aborted && isUnknown)) onAbandoned?.();
    signal.throwIfAborted();
  }
}

/** Returns whether the write that failed with `error` may still be applied. */
export function isOutcomeUnknown(error: unknown): boolean {
  return (error instanceof ClientError || error instanceof EtcdError) && error.outcomeUnknown;
}
