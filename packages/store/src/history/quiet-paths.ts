// The quiet span of watched paths. See quiet-span.ts.

import type { StoreEvent } from "../event.ts";
import { matchesPath } from "../event-history.ts";
import { modRevisionOf } from "../key-space/revisions.ts";
import { descendantOf, StoreNode, type NodeView } from "../node.ts";
import { isBelow, isHiddenName } from "../path.ts";
import type { Store } from "../store.ts";
import { namesAround, namesOfPath, tombstoneNamesAround, type Names } from "./names.ts";
import { findQuietSpan, SLICE_ITEMS, type Evidence, type Scope, type Search } from "./quiet-span.ts";

type Source = Pick<Store, "index" | "changes" | "peekNode">;

interface WatchedPaths {
  readonly paths: readonly string[];
  readonly recursive: boolean;
  /** Includes the hidden descendants. Requires `recursive`. Default: false. */
  readonly hidden?: boolean;
}

/**
 * Returns a span of revisions in which a watch on these clean paths has no events. If the log may have evicted one of
 * its events after `since`, the span is empty and begins after `since`.
 */
export function* findQuietPaths(
  store: Source,
  { paths, recursive, hidden = false }: WatchedPaths,
  since: number,
): Search {
  let [after, through] = [0, store.index];
  for (const path of paths) {
    const scope = new PathScope(store, path, recursive, hidden);
    const span = yield* findQuietSpan(store, store.changes, { scope, limit: since });
    if (span.after > since) return { after: span.after, through: span.after };
    [after, through] = [Math.max(after, span.after), Math.min(through, span.through)];
  }
  return { after, through };
}

class PathScope implements Scope {
  readonly names: readonly Names[];
  readonly eventNames: readonly Names[];
  readonly #store: Source;
  readonly #path: string;
  readonly #recursive: boolean;
  readonly #hidden: boolean;

  constructor(store: Source, path: string, recursive: boolean, hidden: boolean) {
    this.names = hidden ? tombstoneNamesAround(path) : namesOfPath(path, recursive);
    this.eventNames = hidden ? namesAround(path) : this.names;
    this.#hidden = hidden;
    this.#store = store;
    this.#path = path;
    this.#recursive = recursive;
  }

  visitTree(evidence: Evidence): Search<void> {
    // The import of etcd's v2 keys sets the root's index, and counts as a change of every path.
    evidence.changedAt(this.#store.peekNode("/")?.modifiedIndex ?? 0);
    const node = this.#store.peekNode(this.#path);
    if (node?.children === null) evidence.existedAt(node.modifiedIndex);
    return this.#visit(evidence, node);
  }

  /**
   * Includes TTL refreshes, although a watch does not receive them. Below feature level 2, a refresh overwrites a file's
   * index, so only the previous node of its event still has the index of the last write.
   */
  isTouchedBy(event: StoreEvent): boolean {
    return matchesPath(event, this.#path, this.#recursive, this.#store.changes, this.#hidden);
  }

  *visitEvent(evidence: Evidence, event: StoreEvent, removed: StoreNode | null): Search<void> {
    const { node, prevNode, refresh } = event;
    const path = this.#path;
    if (!refresh) evidence.endBefore(event.groupFrom);
    if (removed !== null) {
      const top = isBelow(path, node.key) ? descendantOf(removed, path.slice(node.key.length + 1)) : removed;
      yield* this.#visit(evidence, top);
    } else if (prevNode !== null) {
      evidence.changedAt(prevNode.modRevision || prevNode.modifiedIndex);
      if (node.key === path && !prevNode.dir && !refresh) evidence.existedAt(prevNode.modifiedIndex);
    }
  }

  *#visit(evidence: Evidence, top: NodeView | null | undefined): Search<void> {
    const open: Iterator<StoreNode>[] = top instanceof StoreNode ? [[top].values()] : [];
    let count = 0;
    while (open.length > 0) {
      const { done, value: node } = open.at(-1)!.next();
      if (done === true) open.pop();
      else if (node === top || this.#hidden || !isHiddenName(node.name)) {
        evidence.changedAt(modRevisionOf(node));
        if (node.children !== null && this.#recursive) open.push(node.children.values());
      }
      if (++count % SLICE_ITEMS === 0) yield SLICE_ITEMS;
    }
    yield count % SLICE_ITEMS;
  }
}
