// Lets a response stream yield one HTTP chunk in several pieces, so that a large one is never in memory as a whole.

/** Marks the first piece of a chunk of `chunkBytes`. The following pieces must add up to exactly that size. */
export function startChunk(piece: Uint8Array, chunkBytes: number): Uint8Array {
  return Object.assign(piece, { chunkBytes });
}

/** Returns the size of the chunk that starts with this piece. */
export function chunkBytesOf(piece: Uint8Array & { readonly chunkBytes?: number }): number {
  return piece.chunkBytes ?? piece.length;
}
