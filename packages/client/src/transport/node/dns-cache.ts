// Coalesces and caches DNS lookups. A process runs only two lookups at a time, and they cannot be cancelled.
// If the first name server is down, each takes 5 s, so one lookup per connection would queue up until every
// request times out.

import dns from "node:dns";
import type { LookupFunction } from "node:net";
import { startBackgroundTimer } from "@kv/shared/timer";
import type { Clock } from "../../runtime/clock.ts";

/** Only results slower than this are cached, so that DNS changes normally take effect immediately. */
const SLOW_MS = 1_000;
const CACHE_TTL_MS = 10_000;

type LookupResult = Parameters<Parameters<LookupFunction>[2]>;

/** Wraps `system` to coalesce concurrent lookups and briefly cache slow results. Failures are not cached. */
export function sharedLookup(system: LookupFunction, clock: Clock): LookupFunction {
  const results = new Map<string, Promise<LookupResult>>();
  const query = (key: string, hostname: string, options: dns.LookupOptions): Promise<LookupResult> => {
    const { promise, resolve } = Promise.withResolvers<LookupResult>();
    system(hostname, options, (...result) => resolve(result));
    let isSlow = false;
    const cancel = clock.after(SLOW_MS, () => (isSlow = true));
    results.set(key, promise);
    return promise.then((result) => {
      cancel();
      if (isSlow && result[0] === null) clock.after(CACHE_TTL_MS, () => results.delete(key));
      else results.delete(key);
      return result;
    });
  };
  return (hostname, options, callback) => {
    const key = JSON.stringify([hostname, options]);
    void (results.get(key) ?? query(key, hostname, options)).then((result) => callback(...result));
  };
}

/**
 * The lookup shared by all clients in the process. Like Node.js, it reads `dns.lookup` on each call, because
 * applications replace it with caches.
 */
export const systemLookup: LookupFunction = sharedLookup(
  (hostname, options, callback) => dns.lookup(hostname, options, callback),
  { after: startBackgroundTimer },
);
