// Parks a Lock, Campaign or Observe call until certain files change. It queues no events: the caller reads again.

import { etcdV3Error } from "../../errors/v3-error.ts";
import { WATCHER_BYTES } from "../../memory/memory-holder.ts";
import { withResolvers } from "../../runtime/with-resolvers.ts";
import { Feed } from "../../streams/feed.ts";
import type { V3Call } from "./call.ts";
import type { V3Deps } from "./method.ts";

const OUTAGE_CHECK_MS = 500;

/** The memory of a parked call, with its two watchers. */
export const WAITER_BYTES: number = 8_192 + 2 * WATCHER_BYTES;

/**
 * Resolves at the next change at or below one of the store paths, or when the call is aborted.
 *
 * @param isCurrent Whether what the caller has read still holds. It is checked at the start and then periodically,
 * because store watchers miss a refresh that replaces a file with a directory.
 *
 * @throws {V3Error} If the client should fail over.
 */
export async function untilChange(
  call: V3Call,
  paths: readonly string[],
  isCurrent: () => boolean,
  deps: V3Deps,
): Promise<void> {
  const { signal } = call.request;
  if (signal.aborted || !isCurrent()) return;
  const { local, shutdown } = deps;
  const { promise, resolve, reject } = withResolvers<void>();
  const wake = (): void => resolve();
  const checkOutage = (): void => {
    const outage = shutdown?.aborted === true ? "stopping" : local.outage();
    cancelTimer = local.clock.after(OUTAGE_CHECK_MS, checkOutage);
    if (outage === "stopping") reject(etcdV3Error("stopped"));
    else if (outage !== null && call.requiresLeader) reject(etcdV3Error("no-leader"));
    else if (!isCurrent()) wake();
  };
  let cancelTimer = local.clock.after(OUTAGE_CHECK_MS, checkOutage);
  const feed = new Feed(local.store, { paths, recursive: true });
  feed.subscribers.add({ wake, rewind: wake });
  signal.addEventListener("abort", wake);
  try {
    await promise;
  } finally {
    cancelTimer();
    feed.close();
    signal.removeEventListener("abort", wake);
  }
}
