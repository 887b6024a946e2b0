// Keeps a cache of a directory for a command that runs as a service, and logs outages.

import { Cache } from "@kv/client";
import type { CacheOptions, ViewStatus } from "@kv/client";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { failureLine, retryOutages, untilAborted } from "../connection/outage.ts";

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
  let isDisconnected = false;
  const onOutage = (error: unknown): void => {
    if (!isDisconnected) call.printer.warn(`${directory}: ${failureLine(error)}; retrying`);
    isDisconnected = true;
  };
  const onStatus = (status: ViewStatus): void => {
    if (status.type === "disconnected") onOutage(status.error);
    else if (status.type === "connected" && isDisconnected) {
      call.printer.note(`${directory}: connected`);
      isDisconnected = false;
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
  }
}
