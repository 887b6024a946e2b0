// Signals that follow others for a while. AbortSignal.any would do it, but Node 22 keeps 200 bytes of each such signal for as
// long as one of its sources lives: a consumer that waits again and again would fill its memory within days.

/** Aborts `target` with the first of `sources`, until the returned function is called. */
export function relay(target: AbortController, ...sources: readonly (AbortSignal | undefined)[]): () => void {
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
