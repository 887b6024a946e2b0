// Walks the nested nodes of a v2 response.

import type { Node } from "@kv/client";

/** Yields `top` and its descendants, depth first and in the response's order. */
export function* walk(top: Node): Generator<Node, void, void> {
  const waiting = [top];
  for (let node = waiting.pop(); node !== undefined; node = waiting.pop()) {
    yield node;
    for (const child of node.nodes?.toReversed() ?? []) waiting.push(child);
  }
}
