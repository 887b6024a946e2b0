// Splits nodes into transactions. Any batch may be the last one, if the command is killed or etcd fails.

import type { MigrationNode } from "./diff.ts";

/** By default, etcd limits a transaction to 128 operations and a request to 1.5 MiB. */
const NODES_PER_TXN = 50;
const TXN_CHARS = 500_000;

/** Yields batches of nodes that each fit in one transaction. */
export function* batchesOf<T extends MigrationNode>(
  nodes: readonly T[],
): Generator<readonly T[], void, void> {
  let part: T[] = [];
  let chars = 0;
  for (const node of nodes) {
    const more = node.path.length + (node.value?.length ?? 0);
    if (part.length > 0 && (part.length >= NODES_PER_TXN || chars + more > TXN_CHARS)) {
      yield part;
      [part, chars] = [[], 0];
    }
    part.push(node);
    chars += more;
  }
  if (part.length > 0) yield part;
}

/**
 * Yields batches for deletion, with each directory after its contents. Files left in `/registry` without its
 * marker would look like Kubernetes data, which blocks both gateways and migrations.
 */
export function removalBatchesOf<T extends MigrationNode>(
  nodes: readonly T[],
): Generator<readonly T[], void, void> {
  return batchesOf(nodes.toReversed());
}
