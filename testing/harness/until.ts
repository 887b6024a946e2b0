// Polls for a condition that another process brings about.

import { setTimeout as delay } from "node:timers/promises";

const POLL_INTERVAL_MS = 20;

/**
 * Calls `poll` until it returns a value other than null. Errors count as null.
 *
 * @throws {Error} after `timeoutMs`, naming `what` and with the last error of `poll` as its cause.
 */
export async function until<T>(
  what: string,
  poll: () => T | null | Promise<T | null>,
  { timeoutMs = 15_000 }: { readonly timeoutMs?: number } = {},
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  let failure: unknown = null;
  for (;;) {
    try {
      const found = await poll();
      if (found !== null) return found;
      failure = null;
    } catch (error) {
      failure = error;
    }
    if (performance.now() > deadline)
      throw new Error(`waited ${timeoutMs} ms for ${what}`, { cause: failure });
    await delay(POLL_INTERVAL_MS);
  }
}
