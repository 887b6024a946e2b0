// Applies the writes of one revision to the tree, and then records their events as one group. Hot path.
//
// The revision is the group's last index. Moves and emptied directories take indexes too, so it is known only at the
// end. Until then, written keys have the group's first index as their revision.

import { assert } from "@kv/shared/assert";
import type { Action } from "../event.ts";
import { writeFile } from "../file-writer.ts";
import type { Journal } from "../journal.ts";
import { pathOf, StoreNode } from "../node.ts";
import { versionedExternOf, type NodeExtern, type Now } from "../node-extern.ts";
import { isBelow } from "../path.ts";
import type { Rules } from "../preconditions.ts";
import type { Tree } from "../tree.ts";
import { KEYS_ROOT, pathOfKey, VALUE_NAME, valuePathIn } from "../key-space/key-mapping.ts";
import type { PutRequest } from "./requests.ts";
import { keepRevisions, revisionsOf } from "../key-space/revisions.ts";
import { childCountOf } from "../key-space/slots.ts";

/** The event of a written file. A removed node no longer changes, so it stands for its own event. */
interface Written {
  readonly action: Action;
  readonly node: StoreNode;
  readonly shown: NodeExtern;
  readonly prevNode: NodeExtern | null;
}

/** Anything that may hold the provisional revision. */
export type Renumbered = { createRevision?: number; modRevision?: number; revision?: number };

/** Where a put writes. */
export interface Target {
  /** The store path of the key's file. */
  readonly path: string;
  /** The key's current file. */
  readonly file: StoreNode | null;
  /** The file at an ancestor of `path`, which has to move first. */
  readonly obstacle: StoreNode | null;
}

export function targetOf(tree: Tree, key: string): Target {
  let path = KEYS_ROOT + pathOfKey(key);
  let node = tree.root;
  for (let start = 1; ;) {
    if (start > path.length) {
      if (node.children === null) return { path, file: node, obstacle: null };
      path = valuePathIn(path);
    }
    if (node.children === null) return { path, file: null, obstacle: node };
    const slash = path.indexOf("/", start);
    const end = slash === -1 ? path.length : slash;
    const child = node.children.find(path, start, end);
    if (child === undefined) return { path, file: null, obstacle: null };
    node = child;
    start = end + 1;
  }
}

/** Returns the number of names in a node's path, without the namespace. */
export function depthOf(node: StoreNode): number {
  let depth = -1;
  for (let at = node; at.parent !== null; at = at.parent) depth++;
  return depth;
}

/** The writes of one revision. */
export class GroupWriter {
  readonly #rules: Rules;
  readonly #journal: Journal;
  readonly #now: Now;
  readonly #firstIndex: number;
  readonly #pending: (Written | StoreNode | null)[] = [];
  /** The action of all removals. */
  #removal: Action = "delete";

  constructor(rules: Rules, journal: Journal, now: Now) {
    this.#rules = rules;
    this.#journal = journal;
    this.#now = now;
    this.#firstIndex = rules.index + 1;
  }

  /** The revision that a read sees now. */
  get revision(): number {
    return this.#rules.index + Math.min(1, this.#pending.length);
  }

  get #nextIndex(): number {
    return this.#rules.index + this.#pending.length + 1;
  }

  put({ path, file, obstacle }: Target, request: PutRequest): void {
    const { tree, stats } = this.#rules;
    if (obstacle !== null) this.#move(obstacle, path);
    const prevNode = file === null ? null : versionedExternOf(file, path, this.#now);
    const value = request.ignoreValue ? (file?.stored ?? "") : request.value;
    const lease = request.ignoreLease ? file?.lease : (request.lease ?? undefined);
    const expiration = request.ignoreLease ? (file?.expiration ?? null) : null;
    const node = writeFile(tree, {
      path,
      file,
      value,
      expiration,
      lease,
      index: this.#nextIndex,
      revision: this.#firstIndex,
      previous: prevNode,
      isUnchanged: false,
    });
    stats.setsSuccess++;
    this.#pending.push({ action: "set", node, shown: versionedExternOf(node, path, this.#now), prevNode });
  }

  /**
   * Removes nodes, and then the directories deeper than `keptDepth` that they leave empty, each subtree by one event.
   * Returns the empty directories that remain.
   */
  remove(action: "delete" | "expire", nodes: readonly StoreNode[], keptDepth: number): StoreNode[] {
    this.#removal = action;
    const kept: StoreNode[] = [];
    const emptied = new Set<StoreNode>();
    const emptiedChildren = new Map<StoreNode, number>();
    this.#rules.stats[action === "delete" ? "deleteSuccess" : "expireCount"] += nodes.length;
    for (const node of nodes) {
      this.#removeNode(node);
      let depth = -1;
      for (
        let at = node.parent;
        at?.parent && childCountOf(at) === (emptiedChildren.get(at) ?? 0);
        at = at.parent
      ) {
        depth = depth < 0 ? depthOf(at) : depth - 1;
        if (depth <= keptDepth) {
          if (depth > 0) kept.push(at);
          break;
        }
        emptied.add(at);
        emptiedChildren.set(at.parent, (emptiedChildren.get(at.parent) ?? 0) + 1);
      }
    }
    for (const directory of emptied)
      if (directory.parent !== null && !emptied.has(directory.parent)) this.#removeNode(directory);
    return kept;
  }

  /** Records the events, and gives the written keys and `results` their final revision. */
  finish(results: Iterable<Renumbered> = []): void {
    const pending = this.#pending;
    if (pending.length === 0) return;
    assert(this.#rules.index + 1 === this.#firstIndex, "no other write interleaves with a group");
    if (pending.length > 1) this.#renumber(results);
    let at = 0;
    this.#journal.applyGroup(pending, (event) => {
      assert(event !== null, "an event is recorded once");
      // The events of a large group may not fit into the heap together, so the log evicts some while others are built.
      pending[at++] = null;
      if (event instanceof StoreNode) {
        const path = pathOf(event);
        this.#journal.recordRemoval(this.#removal, event, path, versionedExternOf(event, path, this.#now));
      } else this.#journal.record(event.action, event.shown, event.prevNode, false);
    });
    assert(this.#rules.index + 1 === this.#firstIndex + pending.length, "each event takes one index");
  }

  #renumber(results: Iterable<Renumbered>): void {
    const provisional = this.#firstIndex;
    const final = this.#rules.index + this.#pending.length;
    const renumber = (item: Renumbered | null): void => {
      if (item?.createRevision === provisional) item.createRevision = final;
      if (item?.modRevision === provisional) item.modRevision = final;
      if (item?.revision === provisional) item.revision = final;
    };
    for (const item of results) renumber(item);
    for (const event of this.#pending) {
      if (event === null || event instanceof StoreNode) continue;
      renumber(event.prevNode);
      const revisions = revisionsOf(event.node);
      renumber(event.shown);
      renumber(revisions);
      keepRevisions(event.node, revisions);
    }
  }

  /** Replaces a file with a directory that holds the file as `~value`, to make way for `targetPath`. */
  #move(file: StoreNode, targetPath: string): void {
    const { tree } = this.#rules;
    const { stored: value, expiration, lease } = file;
    assert(file.children === null, "only a file moves");
    let path = valuePathIn(pathOf(file));
    while (isBelow(targetPath, path)) path = valuePathIn(path);
    this.#removeNode(file);
    const node = writeFile(tree, {
      path,
      file: null,
      value,
      expiration,
      lease,
      index: this.#nextIndex,
      revision: this.#firstIndex,
      previous: { ...revisionsOf(file), lease },
      isUnchanged: true,
    });
    const shown = versionedExternOf(node, path, this.#now);
    this.#pending.push({ action: "create", node, shown, prevNode: null });
  }

  #removeNode(node: StoreNode): void {
    const { tree } = this.#rules;
    // An emptied `~value` takes an index even if its parent has been removed with it.
    if (node.name !== VALUE_NAME || tree.look(pathOf(node)) === node) tree.remove(node);
    this.#pending.push(node);
  }
}
