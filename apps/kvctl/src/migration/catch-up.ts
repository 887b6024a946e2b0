// What clients go on changing while everything is copied, which can take hours. Gateways hold requests only for the last of
// it, and refuse them after seconds.

/** A rest that takes so long is copied well within that time. */
const SHORT_MS = 500;

/** How far copying has come. */
export interface CaughtUp<T> {
  readonly copied: T;
  /** How long the rest will take, by the last round. */
  readonly restMs: number;
}

/**
 * Copies what has come since `copied`, then what has come meanwhile, until the rest is short or gets no less. The number of
 * changes alone says little: each may cost etcd a password's hash.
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
      // Not more than the last round: many changes may be those of the same keys.
      const restMs = round.ms * Math.min(1, count / round.count);
      if (restMs <= SHORT_MS || count >= round.count) return { copied: last, restMs };
    }
    const startMs = performance.now();
    await copy(last, found);
    round = { count, ms: performance.now() - startMs };
    last = found;
  }
}
