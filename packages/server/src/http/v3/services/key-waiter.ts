// Parks a Lock, Campaign or Observe call until certain files change. It queues no events: the caller reads again.

import { WATCHER_BYTES } from "../../../memory/memory-holder.ts";
import { Feed } from "../../../streams/feed.ts";
import type { V3Call } from "../call.ts";
import type { V3Deps } from "../method.ts";
import { checkOutages } from "../outages.ts";

/** The memory of a parked call, with its two watchers. */
export const WAITER_BYTES: number = 8_192 + 2 * WATCHER_BYTES;

/**
 * Resolves at the next change at or below one of the store paths.
 *
 * @param isCurrent Whether what the caller has read still holds. It is checked at the start and then periodically,
 * because store watchers miss a refresh that replaces a file with a directory.
 *
 * @throws {V3Error} If the call is aborted, or the client should fail over.
 */
export function untilChange(
  call: V3Call,
  paths: readonly string[],
  isCurrent: () => boolean,
  deps: V3Deps,
): Promise<void> {
  return call.park((wake, fail) => {
    const feed = new Feed(deps.local.store, { paths, recursive: true });
    feed.subscribers.add({ wake, rewind: wake });
    const check = (): void => (isCurrent() ? undefined : wake());
    const cancelTimer = checkOutages(call, deps, fail, check);
    check();
    return () => {
      cancelTimer();
      feed.close();
    };
  });
}
