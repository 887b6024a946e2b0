// Keeps the readers of a listing from holding copies of long keys.
//
// A walk builds each key by concatenation. V8 copies such a string when it is first read, and the node would keep that
// copy alive while its reader is paused. A key can have a megabyte, so a few readers could fill a small heap.

import type { NodeExtern } from "@kv/store";
import { copyExtern } from "@kv/store/internal";

/** A node that a walk has produced. */
export interface WalkedNode extends NodeExtern {
  /** A long key, split at some of its slashes, each of which is a piece too. The store already holds the long pieces. */
  readonly keyPieces?: readonly string[];
}

/** Returns a node that builds its key on each access, so that a copy lives only as long as the reader's variable. */
export function withKeyPieces(node: NodeExtern, pieces: readonly string[]): WalkedNode {
  return Object.defineProperties(copyExtern(node, {}), {
    keyPieces: { value: pieces, enumerable: true },
    key: { get: () => concatenate(pieces) },
  });
}

/** Returns `node.key.slice(start, end)` in pieces, without copying it. */
export function keyPieces(node: WalkedNode, start = 0, end: number = Infinity): string[] {
  if (node.keyPieces === undefined) return [node.key.slice(start, end)];
  const pieces: string[] = [];
  let offset = 0;
  for (const piece of node.keyPieces) {
    const slice = piece.slice(Math.max(start - offset, 0), Math.max(end - offset, 0));
    if (slice !== "") pieces.push(slice);
    offset += piece.length;
  }
  return pieces;
}

/** Returns `node.key.split("/")`, without copying the names. */
export function keyNames(node: WalkedNode): string[] {
  return node.keyPieces?.flatMap((piece) => (piece === "/" ? [] : piece.split("/"))) ?? node.key.split("/");
}

/** Unlike `join`, this copies nothing until the result is read. */
export function concatenate(pieces: readonly string[]): string {
  let text = "";
  for (const piece of pieces) text += piece;
  return text;
}
