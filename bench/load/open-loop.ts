// Sends requests at a fixed rate. No request waits for an earlier one, so a stalled server cannot hide its pause by
// slowing the client down (coordinated omission).

import { setTimeout as delay } from "node:timers/promises";

/** A Node.js timer fires up to this late on an idle machine. Any further delay counts as latency. */
const TIMER_RESOLUTION_MS = 2;

/** Calls `send` on schedule, and returns the latencies in milliseconds. @throws {Error} if any call fails. */
export async function sendAtRate(
  perSecond: number,
  count: number,
  send: (n: number) => Promise<void>,
): Promise<readonly number[]> {
  const startMs = performance.now();
  const latencies = new Float64Array(count);
  const done = Promise.withResolvers<void>();
  done.promise.catch(() => {}); // The failure is reported after the loop.
  let pending = count;
  for (let n = 0; n < count; n++) {
    const scheduledMs = startMs + (n * 1_000) / perSecond;
    if (performance.now() < scheduledMs) await delay(Math.max(1, scheduledMs - performance.now()));
    const sentMs = Math.min(performance.now(), scheduledMs + TIMER_RESOLUTION_MS);
    send(n).then(() => {
      latencies[n] = performance.now() - sentMs;
      if (--pending === 0) done.resolve();
    }, done.reject);
  }
  await done.promise;
  return [...latencies];
}
