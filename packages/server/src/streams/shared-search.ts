// Shares the search for a quiet span among the streams of one feed. After a failover, thousands of them may resume
// together, and each search visits every watched key.

import type { QuietSpan, Search } from "@kv/store/internal";

/** The work of an item of a search, in the units of `BatchReader.work`. */
export const SEARCH_ITEM_WORK = 32;

interface Running<Span> {
  readonly search: Search<Span>;
  span: Span | null;
}

/** The latest search of a feed. Its result stays true unless the store goes back. */
export class SharedSearch<Span extends QuietSpan> {
  #latest: Running<Span> | null = null;

  /** Returns the span of another stream's search if that moves `cursor` forward, and otherwise that of `search`. */
  *find(cursor: number, search: Search<Span>): Search<Span> {
    for (let joined: Running<Span> | null = null; this.#latest !== null && this.#latest !== joined;) {
      const span: Span = yield* finish((joined = this.#latest));
      if (span.after <= cursor && cursor < span.through) return span;
    }
    return yield* finish((this.#latest = { search, span: null }));
  }

  /** Drops the search, which may keep replaced values alive. */
  clear(): void {
    this.#latest = null;
  }
}

/** Every stream that waits for a search advances it, so none depends on another client. */
function* finish<Span>(running: Running<Span>): Search<Span> {
  while (running.span === null) {
    const step = running.search.next();
    if (step.done === true) running.span = step.value;
    else yield step.value;
  }
  return running.span;
}
