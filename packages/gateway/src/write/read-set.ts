// Collects the mirror state on which a /kv/ transaction depends, and turns it into etcd compares. They name
// only the paths that the transaction touches, so it never conflicts with writes to neighboring keys.

import type { Mirror } from "../cache/mirror.ts";
import { missingAbove, parentOf } from "../cache/revision-snapshot.ts";
import type { Compare } from "../etcd/messages.ts";
import { absent, exists, notModifiedAfter } from "../etcd/txn.ts";
import type { Layout } from "../layout.ts";
import type { Planner } from "./txn-planner.ts";

/** The parts of a gateway that planning reads. */
export interface PlanDeps {
  readonly mirror: Mirror;
  readonly layout: Layout;
  readonly planner: Planner;
}

/** The paths that one attempt of a transaction has looked at. */
export class ReadSet {
  readonly #deps: PlanDeps;
  /** Maps each existing node to whether its content matters, or only its existence. */
  readonly #present = new Map<string, boolean>();
  /** Missing paths whose parent is a directory. Each stands for its descendants too. */
  readonly #missing = new Set<string>();

  constructor(deps: PlanDeps) {
    this.#deps = deps;
  }

  /** Records a dependency on the node at a clean path, or on its absence. */
  add(path: string, dependency: "existence" | "content"): void {
    const { store } = this.#deps.mirror;
    if (store.peekNode(path) !== null) {
      this.#present.set(path, dependency === "content" || this.#present.get(path) === true);
      return;
    }
    const top = missingAbove(path, (at) => store.peekNode(at)).at(-1) ?? path;
    if (store.peekNode(parentOf(top))?.children === null) this.add(parentOf(top), "existence");
    else this.#missing.add(top);
  }

  /** Returns compares that hold if etcd agrees with the mirror at `revision`. */
  compares(revision: number): Compare[] {
    const { mirror, layout, planner } = this.#deps;
    const present = [...this.#present].flatMap(([path, needsContent]) => {
      if (mirror.store.peekNode(path)?.children === null)
        return needsContent ? planner.unchanged(path) : [exists(layout.file(path))];
      const sameMarker = needsContent ? [notModifiedAfter(layout.directory(path), revision)] : [];
      return [...planner.unchanged(path), ...sameMarker];
    });
    const missing = [...this.#missing].flatMap((path) => [
      absent(layout.file(path)),
      ...planner.nothingFrom(path),
    ]);
    return [...present, ...missing];
  }
}
