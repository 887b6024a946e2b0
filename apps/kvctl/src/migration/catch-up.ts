// Copies the changes that clients make during the initial copy, which can take hours. Gateways hold requests
// only for the final round, and reject them after a few seconds.

/** Catch-up stops once the backlog can be copied in this time, well before gateways reject held requests. */
const SHORT_MS = 500;

export interface CaughtUp<T> {
  readonly copied: T;
  /** The estimated time to copy the remaining backlog, based on the last round. */
  readonly restMs: number;
}

/**
 * Copies changes in rounds until the backlog is small or stops shrinking. The backlog is measured in copy
 * time, not in changes, because etcd may have to hash a password for each one.
 */
export async function catchUp<T extends { readonly index: number }>(
  copied: T,
  { read, copy }: { readonly read: () => Promise<T>; readonly copy: (from: T, to: T) => Promise<void> },
): Promise<CaughtUp<T>> {
  let last = copied;
  let round: { readonly count: number; readonly ms: number } | null = null;
  for (;;) {
    const found = await read();
    const count = found.index - last.index;
    if (count <= 0) return { copied: last, restMs: 0 };
    if (round !== null) {
      // Cap the estimate at the last round's duration, since many changes may affect the same keys.
      const restMs = round.ms * Math.min(1, count / round.count);
      if (restMs <= SHORT_MS || count >= round.count) return { copied: last, restMs };
    }
    const startMs = performance.now();
    await copy(last, found);
    round = { count, ms: performance.now() - startMs };
    last = found;
  }
}
