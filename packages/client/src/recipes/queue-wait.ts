// Waits for a queue to have an unclaimed item. Every idle consumer sees each new item, so each delays by a random
// time and keeps waiting, without a request, if another consumer claims the item first.

import type { Client } from "../client.ts";
import { linkSignals } from "../link-signals.ts";
import type { Node } from "../schemas.ts";
import { POLL_INTERVAL_MS } from "./next-change.ts";
import { nameOf, partOf } from "./queue-page.ts";
import type { QueueHead } from "./queue-page.ts";
import { TICKETS } from "./queue-ticket.ts";

/** How long to wait for the event of a claim after a failed attempt, which an outage can also cause. */
const CLAIM_EVENT_TIMEOUT_MS = 5_000;

const REMOVALS: ReadonlySet<string> = new Set(["delete", "compareAndDelete", "expire"]);

interface WaitOptions {
  /** The state from which to watch. Each of its free items is reserved by a ticket. */
  readonly head: QueueHead;
  readonly delayMs: () => number;
  /** Starts claiming the only unclaimed item. Returns false if no consumer is available. */
  readonly offer: (item: Node) => boolean;
  readonly signal: AbortSignal;
}

/**
 * Offers single new items, until the caller must read the queue: after any other item has been unclaimed for
 * `delayMs()`, after a gap, or for the periodic recheck. Returns whether it last saw an unclaimed item.
 */
export async function waitForItems(
  client: Client,
  directory: string,
  options: WaitOptions,
): Promise<boolean> {
  const { head, delayMs, offer, signal } = options;
  const { clock } = client;
  const scope = new AbortController();
  const wake = (): void => scope.abort();
  const release = linkSignals(scope, signal);
  const cancelRecheck = clock.after(POLL_INTERVAL_MS, wake);
  const tickets = new Set(head.tickets);
  const reserved = new Set(head.free.map(({ key }) => nameOf(key)));
  /** Deleted items whose claims are deleted next, if the server has no transactions. */
  const completed = new Set<string>();
  /** The timer of each unclaimed item, by name. */
  const timers = new Map<string, () => void>();
  const offerOrWake = (item: Node): void => {
    if (timers.size > 1 || tickets.size > 0 || !offer(item)) wake();
    else timers.set(nameOf(item.key), clock.after(CLAIM_EVENT_TIMEOUT_MS, wake));
  };
  try {
    const watched = { recursive: true, seen: true, from: head.etcdIndex + 1, signal: scope.signal };
    for await (const event of client.watch(`${directory}/`, watched)) {
      if (event.type !== "event" || event.node.dir) break;
      const { node } = event;
      const [part, name, isRemoval] = [partOf(directory, node), nameOf(node.key), REMOVALS.has(event.action)];
      if (part === TICKETS) tickets[isRemoval ? "delete" : "add"](name);
      else if (part === "items" || part === "claims") {
        timers.get(name)?.();
        timers.delete(name);
        reserved.delete(name);
        if (part === "items" && isRemoval) completed.add(name);
        else if (part === "items") {
          completed.delete(name);
          timers.set(
            name,
            clock.after(delayMs(), () => offerOrWake(node)),
          );
        } else if (isRemoval && !completed.delete(name)) timers.set(name, clock.after(delayMs(), wake));
      }
      for (const abandoned of reserved) {
        if (reserved.size <= tickets.size) break;
        reserved.delete(abandoned);
        timers.set(abandoned, clock.after(delayMs(), wake));
      }
    }
  } catch (error) {
    signal.throwIfAborted();
    if (!scope.signal.aborted) throw error;
  } finally {
    for (const cancel of [release, cancelRecheck, ...timers.values()]) cancel();
  }
  return timers.size > 0;
}
