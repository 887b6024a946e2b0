// Collects the mirror state on which a /kv/ transaction depends, and turns it into etcd compares. etcd limits
// their number, so each fact is compared once.

import type { Mirror } from "../cache/mirror.ts";
import { missingAbove, parentOf } from "../cache/revision-snapshot.ts";
import type { Compare, KeyRange } from "../etcd/messages.ts";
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

  /**
   * Returns compares that hold if etcd agrees with the mirror at `revision`. A missing path takes three. If the total
   * exceeds `budget`, two range compares cover all missing paths, but conflict with any new key near them.
   */
  compares(revision: number, budget: number): Compare[] {
    const { mirror, layout, planner } = this.#deps;
    const present = [...this.#present].flatMap(([path, needsContent]) => {
      if (mirror.store.peekNode(path)?.children === null)
        return needsContent ? planner.unchanged(path) : [exists(layout.file(path))];
      const sameMarker = needsContent ? [notModifiedAfter(layout.directory(path), revision)] : [];
      return [...planner.unchanged(path), ...sameMarker];
    });
    const paths = [...this.#missing];
    const missing = paths.flatMap((path) => [absent(layout.file(path)), ...planner.nothingFrom(path)]);
    if (paths[0] === undefined || present.length + missing.length <= budget) return [...present, ...missing];
    let ancestor = parentOf(paths[0]);
    for (const path of paths) while (!path.startsWith(`${ancestor}/`)) ancestor = parentOf(ancestor);
    const ranges = [layout.filesBelow(ancestor), layout.directoriesFrom(ancestor)];
    return [...present, ...ranges.map((range) => notCreatedAfter(range, revision))];
  }
}

function notCreatedAfter({ key, end }: KeyRange, revision: number): Compare {
  return { key, end, target: "create", result: "<", revision: revision + 1 };
}
