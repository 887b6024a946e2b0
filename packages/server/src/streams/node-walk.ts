// Flattens the result of `Store.read` into nodes, for listings and for the initial state of a watch stream.

import { Listing, type NodeExtern, type NodeFields, type StoreEvent } from "@kv/store";
import { asExtern, storedValueOf } from "@kv/store/internal";
import { PART_UNITS } from "./chunks.ts";
import { withKeyPieces, type WalkedNode } from "./key-pieces.ts";

/**
 * Yields the node that was read and then its listed descendants, depth first. Null marks the end of a slice of work.
 * The `nodes` field of the results must be ignored.
 */
export function walkNodes(read: StoreEvent | Listing): Iterable<WalkedNode | null> {
  return read instanceof Listing ? walkListing(read) : flatten(read.node);
}

/** Releases the result of a read, whether or not it has been walked. */
export function closeRead(read: StoreEvent | Listing): void {
  if (read instanceof Listing) read.close();
}

/** Returns a copied node and its descendants, depth first. */
export function flatten(top: NodeExtern): NodeExtern[] {
  const nodes: NodeExtern[] = [];
  const open = [top];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    nodes.push(node);
    if (node.nodes !== null) for (const child of node.nodes.toReversed()) open.push(child);
  }
  return nodes;
}

function* walkListing(listing: Listing): Generator<WalkedNode | null, void, void> {
  const directories: WalkedNode[] = [];
  const nodes: WalkedNode[] = [];
  // The fields may belong to a live node, so they are copied before the next write.
  const add = (name: string, fields: NodeFields, ttl: number, dir: boolean): WalkedNode => {
    const parent = directories.at(-1);
    const key = parent === undefined ? listing.path : `${parent.key}/${name}`;
    const { expiration, modifiedIndex, createdIndex, lease } = fields;
    const value = dir ? null : storedValueOf(fields);
    const copy = { key, value, dir, expiration, ttl, nodes: null, modifiedIndex, createdIndex };
    let node = asExtern(lease === undefined ? copy : { ...copy, lease });
    if (parent !== undefined && key.length > PART_UNITS)
      node = withKeyPieces(node, childPieces(parent, name));
    nodes.push(node);
    return node;
  };
  const slices = listing.slices({
    file: (name, fields, ttl) => void add(name, fields, ttl, false),
    enter: (name, fields, ttl) => void directories.push(add(name, fields, ttl, true)),
    leave: () => void directories.pop(),
  });
  for (let isLast = false; !isLast;) {
    isLast = slices.next().done === true;
    // V8 copies a key once it is read, so a paused reader must not keep the nodes that it has sent.
    nodes.reverse();
    while (nodes.length > 0) yield nodes.pop()!;
    if (!isLast) yield null;
  }
}

/** Returns the pieces of a child's key. Short names share a piece, because each piece is serialized separately. */
function childPieces(parent: WalkedNode, name: string): string[] {
  const pieces = parent.keyPieces ?? [parent.key];
  const last = pieces.at(-1) ?? "";
  if (last.length + name.length >= PART_UNITS) return [...pieces, "/", name];
  return [...pieces.slice(0, -1), `${last}/${name}`];
}
