// Which nodes are written or removed together. What comes behind them may never happen: the command is killed, or etcd lost.

import type { MovedNode } from "./difference.ts";

/** etcd takes 128 operations in a transaction, and requests of 1.5 MiB. */
const NODES_PER_TXN = 50;
const TXN_CHARS = 500_000;

/** Some nodes at a time, as many as fit into a transaction. */
export function* partsOf<T extends MovedNode>(nodes: readonly T[]): Generator<readonly T[], void, void> {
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
 * The same for nodes that go, a directory behind what is in it: files in `/registry` without the mark of that directory would be
 * taken for those of Kubernetes, and neither a gateway would start there nor another move begin.
 */
export function removalPartsOf<T extends MovedNode>(
  nodes: readonly T[],
): Generator<readonly T[], void, void> {
  return partsOf(nodes.toReversed());
}
