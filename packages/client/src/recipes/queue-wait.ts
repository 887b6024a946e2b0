// Waits for a queue to have an unclaimed item. Every idle consumer sees each new item, so each delays by a random
// time and keeps waiting, without a request, if another consumer claims the item first.

import type { Client } from "../client.ts";
import { linkSignals } from "../link-signals.ts";
import { POLL_INTERVAL_MS } from "./next-change.ts";
import { nameOf } from "./queue-page.ts";

/**
 * Waits until an item has been unclaimed for `delayMs()`, for a gap, or for the periodic recheck. Returns whether
 * it saw an unclaimed item.
 */
export async function waitForItem(
  client: Client,
  directory: string,
  options: {
    readonly from: number;
    readonly delayMs: () => number;
    readonly signal: AbortSignal | undefined;
  },
): Promise<boolean> {
  const { from, delayMs, signal } = options;
  const scope = new AbortController();
  const wake = (): void => scope.abort();
  const release = linkSignals(scope, signal);
  const cancelRecheck = client.clock.after(POLL_INTERVAL_MS, wake);
  /** The timer of each unclaimed item, by name. */
  const timers = new Map<string, () => void>();
  try {
    for await (const event of client.watch(directory, {
      recursive: true,
      seen: true,
      from,
      signal: scope.signal,
    })) {
      if (event.type !== "event" || event.node.dir) break;
      const name = nameOf(event.node.key);
      const isClaim = event.node.key.endsWith(`/claims/${name}`);
      const isRemoval = ["delete", "compareAndDelete", "expire"].includes(event.action);
      timers.get(name)?.();
      if (isClaim === isRemoval) timers.set(name, client.clock.after(delayMs(), wake));
      else timers.delete(name);
    }
  } catch (error) {
    signal?.throwIfAborted();
    if (!scope.signal.aborted) throw error;
  } finally {
    for (const cancel of [release, cancelRecheck, ...timers.values()]) cancel();
  }
  return timers.size > 0;
}
