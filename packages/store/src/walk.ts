// Iterates over a subtree for offline tools. The store must not change during the iteration.

import { compareText } from "@kv/shared/byte-strings";
import type { StoreNode } from "./node.ts";
import { isHiddenName } from "./path.ts";
import type { UnixNanos } from "./timestamp.ts";

/** A node returned by `Store.walk`. */
export interface WalkedNode {
  /** The full store path (`/1/foo`). */
  readonly path: string;
  /** Null for a directory. */
  readonly value: string | null;
  /** Null if the node does not expire. */
  readonly expiration: UnixNanos | null;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
  /** Whether listings omit the node, because it or an ancestor within the walk has a hidden name. */
  readonly isHidden: boolean;
}

interface Step {
  readonly node: StoreNode;
  readonly path: string;
  readonly isHidden: boolean;
}

/** Yields a subtree depth-first, with parents before children and siblings in byte order. */
export function* walk(start: StoreNode, startPath: string): Generator<WalkedNode, void, void> {
  const steps: Step[] = [{ node: start, path: startPath, isHidden: false }];
  for (let step = steps.pop(); step !== undefined; step = steps.pop()) {
    const { node, path, isHidden } = step;
    yield {
      path,
      value: node.children === null ? node.value : null,
      expiration: node.expiration,
      createdIndex: node.createdIndex,
      modifiedIndex: node.modifiedIndex,
      isHidden,
    };
    if (node.children === null) continue;
    const prefix = path === "/" ? "/" : `${path}/`;
    for (const child of [...node.children.values()].toSorted((a, b) => compareText(b.name, a.name))) {
      steps.push({ node: child, path: prefix + child.name, isHidden: isHidden || isHiddenName(child.name) });
    }
  }
}
