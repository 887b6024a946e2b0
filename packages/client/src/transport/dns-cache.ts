// Addresses of host names. The system looks up two at a time for the whole process, and a look-up cannot be ended. Where the
// first of two name servers is silent each takes 5 s: with one for each connection they queue up until no request is in time.

import dns from "node:dns";
import type { LookupFunction } from "node:net";
import type { Clock } from "./clock.ts";

/** Quicker answers are not kept, so that a name that has moved is followed at once. */
const SLOW_MS = 1_000;
const KEPT_MS = 10_000;

type Answer = Parameters<Parameters<LookupFunction>[2]>;

/** Looks each name up once at a time, and keeps for a while what was slow to come. Failures are not kept. */
export function sharedLookup(system: LookupFunction, clock: Clock): LookupFunction {
  const answers = new Map<string, Promise<Answer>>();
  const ask = (key: string, hostname: string, options: dns.LookupOptions): Promise<Answer> => {
    const { promise, resolve } = Promise.withResolvers<Answer>();
    system(hostname, options, (...answer) => resolve(answer));
    let isSlow = false;
    const cancel = clock.after(SLOW_MS, () => (isSlow = true));
    answers.set(key, promise);
    return promise.then((answer) => {
      cancel();
      if (isSlow && answer[0] === null) clock.after(KEPT_MS, () => answers.delete(key));
      else answers.delete(key);
      return answer;
    });
  };
  return (hostname, options, callback) => {
    const key = JSON.stringify([hostname, options]);
    void (answers.get(key) ?? ask(key, hostname, options)).then((answer) => callback(...answer));
  };
}

/** Its timers keep no process alive. */
const idleClock: Clock = {
  after(delayMs, callback) {
    const timer = setTimeout(callback, delayMs).unref();
    return () => clearTimeout(timer);
  },
};

/** One for all clients of a process. `dns.lookup` is read each time, as Node.js does: programs put caches in its place. */
export const systemLookup: LookupFunction = sharedLookup(
  (hostname, options, callback) => dns.lookup(hostname, options, callback),
  idleClock,
);
