// Decodes HPACK's Huffman code.

import { check, Http2Code } from "./frames.ts";
import { CODE_LENGTHS } from "./hpack-tables.ts";

const END_MARKER = 256;
const PADDING_MAX_BITS = 7;
const CODE_MIN_BITS = 5;

/** A binary tree with its root at 0. The children of a node are at `node` and `node + 1`, and a leaf is `~symbol`. */
const TREE = buildTree();

/** The output for all but unusually long strings. */
const SHORT_OUTPUT = Buffer.alloc(1_024);

/** Returns a string with one character per byte. @throws {ConnectionError} If the code is invalid. */
export function decodeHuffman(bytes: Buffer, start: number, end: number): string {
  const maxBytes = Math.floor((8 * (end - start)) / CODE_MIN_BITS);
  const output = maxBytes <= SHORT_OUTPUT.length ? SHORT_OUTPUT : Buffer.allocUnsafe(maxBytes);
  let length = 0;
  let node = 0;
  let pendingBits = 0;
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!;
    for (let shift = 7; shift >= 0; shift--) {
      node = TREE[node + ((byte >> shift) & 1)]!;
      pendingBits++;
      if (node >= 0) continue;
      check(node !== ~END_MARKER, Http2Code.Compression, "a string contains the end marker");
      output[length++] = ~node;
      node = pendingBits = 0;
    }
  }
  const padding = (1 << pendingBits) - 1;
  const isPadded = pendingBits <= PADDING_MAX_BITS && ((bytes[end - 1] ?? 0) & padding) === padding;
  check(isPadded, Http2Code.Compression, "a string has invalid padding");
  return output.toString("latin1", 0, length);
}

/** Assigns consecutive codes to the symbols, ordered by length and then by value. */
function buildTree(): Int16Array {
  const tree = new Int16Array(2 * CODE_LENGTHS.length);
  let nextNode = 2;
  let code = -1;
  let previousBits = CODE_MIN_BITS;
  for (const [symbol, bits] of [...CODE_LENGTHS.entries()].toSorted((a, b) => a[1] - b[1])) {
    code = (code + 1) << (bits - previousBits);
    previousBits = bits;
    let node = 0;
    for (let shift = bits - 1; shift > 0; shift--)
      node = tree[node + ((code >> shift) & 1)] ||= (nextNode += 2) - 2;
    tree[node + (code & 1)] = ~symbol;
  }
  return tree;
}
