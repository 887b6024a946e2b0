// Keeps a cache of a directory for a command that runs as a service, and logs outages.

import { Cache } from "@kv/client";
import type { CacheOptions, ViewStatus } from "@kv/client";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { failureLine, retryOutages, untilAborted } from "../connection/outage.ts";

/** If a member restarts, the cache reconnects to another within this time, even after a leader election. */
const FAILOVER_MS = 5_000;

/**
 * Waits for the cluster, and then calls `use`, which must return when its signal aborts. Resolves after
 * `options.signal` has aborted.
 *
 * @throws the error that stopped the cache, such as rejected credentials
 */
export async function followDirectory(
  call: Call,
  directory: string,
  options: CacheOptions & { readonly signal: AbortSignal },
  use: (cache: Cache, stop: AbortSignal) => Promise<void>,
): Promise<void> {
  const { signal } = options;
  let hasConnected = false;
  let hasWarned = false;
  let failover: NodeJS.Timeout | undefined;
  const onOutage = (error: unknown): void => {
    if (!hasWarned) call.printer.warn(`${directory}: ${failureLine(error)}; retrying`);
    hasWarned = true;
  };
  const onStatus = (status: ViewStatus): void => {
    if (status.type === "connected") {
      if (hasWarned) call.printer.note(`${directory}: connected`);
      clearTimeout(failover);
      [hasConnected, hasWarned, failover] = [true, false, undefined];
    } else if (status.type === "disconnected") {
      if (hasConnected) failover ??= setTimeout(onOutage, FAILOVER_MS, status.error);
      else onOutage(status.error);
    }
    options.onStatus?.(status);
  };
  try {
    const connecting = retryOutages(() => call.connect({ failsOver: true }), signal, onOutage);
    await using session = await untilAborted(connecting, signal);
    await using cache = await Cache.open(session.client, directory, { ...options, onStatus });
    await use(cache, AbortSignal.any([signal, cache.stopped]));
    cache.stopped.throwIfAborted();
  } catch (error) {
    if (!signal.aborted || error !== signal.reason) throw withDeniedDirectory(error, directory, "read");
  } finally {
    clearTimeout(failover);
  }
}
