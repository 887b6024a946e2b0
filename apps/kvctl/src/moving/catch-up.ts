// What clients go on changing while everything is copied, which can take hours. Gateways hold requests only for the last of
// it, and refuse them after seconds.

/** So many changes are copied well within that time. */
const HELD_CHANGES_MAX = 100;

/** How far copying has come. */
export interface CaughtUp<T> {
  readonly copied: T;
  /** How long the rest will take, by the last round; 0 when it is little. */
  readonly restMs: number;
}

/** Copies what has come since `copied`, then what has come meanwhile, as long as that gets less. */
export async function catchUp<T extends { readonly index: number }>(
  copied: T,
  { read, copy }: { readonly read: () => Promise<T>; readonly copy: (from: T, to: T) => Promise<void> },
): Promise<CaughtUp<T>> {
  let last = copied;
  let countBefore = Infinity;
  let roundMs = 0;
  for (;;) {
    const found = await read();
    const count = found.index - last.index;
    if (count <= HELD_CHANGES_MAX) return { copied: last, restMs: 0 };
    if (count >= countBefore) return { copied: last, restMs: roundMs };
    const startMs = performance.now();
    await copy(last, found);
    roundMs = performance.now() - startMs;
    last = found;
    countBefore = count;
  }
}
