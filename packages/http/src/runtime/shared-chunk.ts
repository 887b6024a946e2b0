// Lets many response streams send one chunk without framing or copying it for each of them.

const END = "\r\n";

/** Encodes text that many streams will yield. The bytes lie inside their HTTP/1.1 framing, and must never change. */
export function sharedChunk(text: string): Uint8Array {
  const sizeBytes = Buffer.byteLength(text);
  const head = `${sizeBytes.toString(16)}${END}`;
  const framed = Buffer.from(head + text + END);
  return Object.assign(framed.subarray(head.length, head.length + sizeBytes), { framed });
}

/** Returns a result of `sharedChunk` with its framing, or undefined for any other bytes. */
export function framingOfShared(
  piece: Uint8Array & { readonly framed?: Uint8Array },
): Uint8Array | undefined {
  return piece.framed;
}
