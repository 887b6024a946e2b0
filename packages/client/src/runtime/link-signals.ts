// Links abort signals temporarily. AbortSignal.any is unsuitable because Node.js 22 retains 200 bytes per
// combined signal for as long as any source lives, so a consumer that waits in a loop would run out of memory
// within days.

/** Aborts `target` when any of `sources` aborts. Returns a function that removes the link. */
export function linkSignals(
  target: AbortController,
  ...sources: readonly (AbortSignal | undefined)[]
): () => void {
  const removers = sources.map((source) => {
    if (source === undefined) return () => undefined;
    const abort = (): void => target.abort(source.reason);
    if (source.aborted) abort();
    else source.addEventListener("abort", abort, { once: true });
    return () => source.removeEventListener("abort", abort);
  });
  return () => {
    for (const remove of removers) remove();
  };
}
