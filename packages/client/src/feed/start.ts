// Fixes the start of a watch without `from` when the watch is created, which can be long before it is first read.

import { pause } from "../runtime/clock.ts";
import { linkSignals } from "../runtime/link-signals.ts";
import { nextIndex } from "./long-poll.ts";
import { cursorOf } from "./stream.ts";
import type { Cursor } from "./stream.ts";
import type { WatchDeps, WatchOptions } from "./options.ts";

/** Returns the cursor at the start of a watch. If `signal` aborts, it cancels the watch and throws the reason. */
export type Start = (signal: AbortSignal) => Promise<Cursor>;

/** Requests the store index now, unless the options say where to start. If that fails, the watch starts with a gap. */
export function startNow(deps: WatchDeps, key: string, options: WatchOptions): Start {
  const { requester, clock } = deps;
  const { recursive, timeoutMs, startsWhenRead } = options;
  const wantsHidden = recursive === true && options.hidden !== false && options.stream !== false;
  const expectsHidden = wantsHidden && deps.hiddenKeys.wereServed;
  const cursor = { ...cursorOf(options, deps), expectsHidden };
  if (cursor.next !== null || startsWhenRead === true) return () => Promise.resolve(cursor);

  const scope = new AbortController();
  const release = linkSignals(scope, options.signal);
  const started = requester.writeGate
    .during(nextIndex(deps, { key, recursive, timeoutMs, signal: scope.signal }))
    .then((from) =>
      from === null
        ? { ...cursor, hasMissedStart: true }
        : { ...cursorOf({ from, seen: true }, deps), expectsHidden },
    )
    .finally(release);
  return async (signal) => {
    try {
      await pause(clock, Infinity, signal, started);
      return await started;
    } finally {
      scope.abort();
    }
  };
}
