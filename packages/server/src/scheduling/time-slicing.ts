// Splits long work into slices and yields to the event loop between them, because heartbeats are due every
// 100 ms.

import { scheduler } from "@kv/http/internal/runtime";

/** UTF-16 code units per slice. Takes about a millisecond if every character needs escaping. */
export const SLICE_UNITS = 131_072;

/** Returns the end of the slice at `start`, without splitting a surrogate pair. */
export function sliceEnd(text: string, start: number, units: number = SLICE_UNITS): number {
  const end = start + units;
  if (end >= text.length) return text.length;
  return (text.charCodeAt(end - 1) & 0xfc00) === 0xd800 ? end - 1 : end;
}

/** Resolves in a later event-loop iteration. */
export function nextIteration(): Promise<void> {
  return new Promise((resolve) => {
    scheduler.defer(resolve);
  });
}

/** Awaits `pause` between slices. Default: one event-loop iteration. */
export async function runSliced<T>(
  slices: Generator<unknown, T, void>,
  pause: () => Promise<void> = nextIteration,
): Promise<T> {
  for (;;) {
    const step = slices.next();
    if (step.done === true) return step.value;
    await pause();
  }
}

/** Runs all slices in this event-loop iteration. */
export function withoutPauses<T>(slices: Generator<unknown, T, void>): T {
  for (let step = slices.next(); ; step = slices.next()) if (step.done === true) return step.value;
}
