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
 * Resolves at the next change at or below one of the store paths, or when `signal` aborts.
 *
 * @throws {V3Error} If the client should fail over.
 */
export async function untilChange(
  call: V3Call,
  paths: readonly string[],
  signal: AbortSignal,
  deps: V3Deps,
): Promise<void> {
  if (signal.aborted) return;
  const { local, shutdown } = deps;
  const { promise, resolve, reject } = withResolvers<void>();
  const wake = (): void => resolve();
  const checkOutage = (): void => {
    const outage = shutdown?.aborted === true ? "stopping" : local.outage();
    cancelTimer = local.clock.after(OUTAGE_CHECK_MS, checkOutage);
    if (outage === "stopping") reject(etcdV3Error("stopped"));
    else if (outage !== null && call.requiresLeader) reject(etcdV3Error("no-leader"));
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
