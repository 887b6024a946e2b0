// What is long is worked off in slices, with turns of the event loop between them: heartbeats are due every 100 ms.

/** Of a text, worked off in one turn: a millisecond where nothing prints as itself. */
export const SLICE_UNITS = 131_072;

/** Where the slice ends that begins at `start`: surrogate pairs stay together. */
export function sliceEnd(text: string, start: number): number {
  const end = start + SLICE_UNITS;
  if (end >= text.length) return text.length;
  return (text.charCodeAt(end - 1) & 0xfc00) === 0xd800 ? end - 1 : end;
}

/** Resolves when the event loop has looked for other work. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** Works off a slice in each turn. */
export async function inTurns<T>(slices: Generator<void, T, void>): Promise<T> {
  for (;;) {
    const step = slices.next();
    if (step.done === true) return step.value;
    await nextTurn();
  }
}
