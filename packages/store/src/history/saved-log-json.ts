// Reads the fields in which snapshots of feature levels 1 and 2 hold a `SavedLog`. There and in a whole log, a removed
// directory is a flat list of nodes, with parents before their children.

import { storedValueOf } from "../binary-extern.ts";
import { hasDefaultRevisions, keepRevisions } from "../key-space/revisions.ts";
import type { JsonReader } from "../json-reader.ts";
import type { StoreNode } from "../node.ts";
import { externOf, versionedExternOf, type NodeExtern } from "../node-extern.ts";
import { isBelow } from "../path.ts";
import { Tree, type Place } from "../tree.ts";
import type { ChangedRange } from "./range-summary.ts";
import type { TombstoneSummary } from "./tombstones.ts";

/** Yields a directory that was at `path` and its descendants, parents first. */
export function* removedNodes(directory: StoreNode, path: string): Generator<NodeExtern, void, void> {
  yield removedExtern(directory, path);
  const parents = [{ path, directory }];
  for (let parent = parents.pop(); parent !== undefined; parent = parents.pop()) {
    for (const node of parent.directory.children?.values() ?? []) {
      yield removedExtern(node, `${parent.path}/${node.name}`);
      if (node.isDirectory) parents.push({ path: `${parent.path}/${node.name}`, directory: node });
    }
  }
}

/** Describes a removed node. Its expiration serves as the current time, so that `ttl` is 0 and the JSON omits it. */
function removedExtern(node: StoreNode, path: string): NodeExtern {
  const show = hasDefaultRevisions(node) ? externOf : versionedExternOf;
  return show(node, path, () => node.expiration ?? 0n);
}

export function readTombstones(reader: JsonReader): TombstoneSummary {
  const ranges: ChangedRange[] = [];
  let [unknownThrough, unversionedThrough] = [-1, 0];
  reader.object((name) => {
    if (name === "UnknownThrough") unknownThrough = reader.integer();
    else if (name === "UnversionedThrough") unversionedThrough = reader.integer();
    else if (name === "Ranges") reader.array(() => void ranges.push(readRange(reader)));
    else reader.skip();
  });
  if (unknownThrough < 0) throw reader.error("E_SHAPE", "expected a member UnknownThrough");
  return { unknownThrough, unversionedThrough, ranges };
}

function readRange(reader: JsonReader): ChangedRange {
  let [first, last, revision] = ["", "", 0];
  reader.object((name) => {
    if (name === "First") first = reader.string();
    else if (name === "Last") last = reader.string();
    else if (name === "Revision") revision = reader.integer();
    else reader.skip();
  });
  if (first === "" || revision <= 0) throw reader.error("E_SHAPE", "an incomplete tombstone");
  return { first, last: last || first, revision };
}

/** Rebuilds a removed directory from its nodes. */
export class RemovedDirectory {
  readonly path: string;
  readonly directory: StoreNode;
  readonly #tree = new Tree();

  constructor(top: NodeExtern) {
    this.path = top.key;
    this.directory = this.#addAt(this.#tree.locate(top.key, 0), top);
  }

  /** Returns false if the node is outside the directory, or if its path is taken. */
  add(extern: NodeExtern): boolean {
    const place = isBelow(extern.key, this.path) ? this.#tree.place(extern.key) : null;
    if (place?.node !== null) return false;
    this.#addAt(place, extern);
    return true;
  }

  #addAt(place: Place, extern: NodeExtern): StoreNode {
    const { key, dir, expiration, modifiedIndex } = extern;
    const value = storedValueOf(extern) ?? "";
    const node = this.#tree.add(place, key, { dir, value, expiration }, modifiedIndex);
    node.createdIndex = extern.createdIndex;
    node.lease = extern.lease;
    if (extern.version !== undefined) keepRevisions(node, extern);
    return node;
  }
}
