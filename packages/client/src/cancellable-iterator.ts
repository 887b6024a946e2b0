// Generators of events that end when they are left. One that waits for its next event answers `return` behind that only,
// which may be never: so whoever gives up waiting, as with a limit of time, would wait for the end instead.

import { relay } from "./relay.ts";

/**
 * What `start` yields until it ends, or until somebody calls `return` or `throw`: then the signal that it was given is
 * aborted, and whoever still waits for an event is told that there is none. A stream made of it calls `throw` when another
 * one of its pipeline fails.
 */
export function leavable<T, R>(
  outer: AbortSignal | undefined,
  start: (signal: AbortSignal) => AsyncGenerator<T, R, void>,
): AsyncGenerator<T, R, void> {
  const left = new AbortController();
  const events = untilLeft(outer, left.signal, start);
  const [end, fail] = [events.return.bind(events), events.throw.bind(events)];
  events.return = (value) => {
    left.abort();
    return end(value);
  };
  events.throw = (error) => {
    left.abort();
    return fail(error);
  };
  return events;
}

async function* untilLeft<T, R>(
  outer: AbortSignal | undefined,
  left: AbortSignal,
  start: (signal: AbortSignal) => AsyncGenerator<T, R, void>,
): AsyncGenerator<T, R, void> {
  const over = new AbortController();
  const events = start(over.signal);
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- nobody gets it: the value of `return` counts
  const nothing = undefined as R;
  try {
    for (;;) {
      // Only while somebody waits: a generator that is dropped with an event leaves nothing behind.
      const release = relay(over, left, outer);
      let step: IteratorResult<T, R>;
      try {
        step = await events.next();
      } catch (error) {
        if (!left.aborted) throw error;
        return nothing;
      } finally {
        release();
      }
      if (step.done === true) return step.value;
      yield step.value;
    }
  } finally {
    await events.return(nothing);
  }
}
