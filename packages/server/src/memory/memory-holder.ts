// How a response reports its memory to `ReaderBudget`.

import { stringBytes, type NodeExtern, type Store } from "@kv/store";

/** The cost of watching one key: a store watcher, its queue, its callback and its index entries. An estimate. */
export const WATCHER_BYTES = 800;

/** What a response keeps alive. The getters must be cheap, and report nothing once the response has ended. */
export interface MemoryHolder {
  /** The cost of staying open, even if the client keeps up. It decides whether the request is admitted. */
  readonly reservedBytes?: number;
  /** Data that is alive because the client has not read it yet, such as overwritten values. */
  readonly retainedBytes?: number;
  /** Serialized output. If several readers share its chunks, it counts once. */
  readonly buffer?: string | Uint8Array | readonly (string | Uint8Array)[] | null;
}

/** Returns the size of the values that the store no longer has. Without a store, all values count. */
export function overwrittenBytes(
  store: Pick<Store, "peekNode"> | undefined,
  nodes: readonly (NodeExtern | null)[],
): number {
  let sizeBytes = 0;
  for (const node of nodes)
    if (node?.value && store?.peekNode(node.key)?.modifiedIndex !== node.modifiedIndex)
      sizeBytes += stringBytes(node.value);
  return sizeBytes;
}
