// Makes async generators cancellable. A plain generator queues `return` after a pending `next`, so a caller
// that stops waiting, for example on a timeout, would block until an event that may never arrive.

import { linkSignals } from "./link-signals.ts";

/**
 * Wraps the generator from `start` so that `return` and `throw` abort its signal. A pending `next` then
 * resolves as done. `Readable.from` calls `throw` when another stream in its pipeline fails.
 */
export function cancellable<T, R>(
  outer: AbortSignal | undefined,
  start: (signal: AbortSignal) => AsyncGenerator<T, R, void>,
): AsyncGenerator<T, R, void> {
  const cancelled = new AbortController();
  const events = untilCancelled(outer, cancelled.signal, start);
  const [end, fail] = [events.return.bind(events), events.throw.bind(events)];
  events.return = (value) => {
    cancelled.abort();
    return end(value);
  };
  events.throw = (error) => {
    cancelled.abort();
    return fail(error);
  };
  return events;
}

async function* untilCancelled<T, R>(
  outer: AbortSignal | undefined,
  cancelled: AbortSignal,
  start: (signal: AbortSignal) => AsyncGenerator<T, R, void>,
): AsyncGenerator<T, R, void> {
  const scope = new AbortController();
  const events = start(scope.signal);
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- unused: the value passed to `return` wins
  const nothing = undefined as R;
  try {
    for (;;) {
      // Link the signals only while `next` is pending, so that an abandoned generator leaks no listener.
      const release = linkSignals(scope, cancelled, outer);
      let step: IteratorResult<T, R>;
      try {
        step = await events.next();
      } catch (error) {
        if (!cancelled.aborted) throw error;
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
