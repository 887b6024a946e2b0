// Serializes nodes into chunks of bounded size, so that neither a large directory nor a large value blocks the event
// loop or is held in memory twice.

import { textToBytes, type NodeExtern } from "@kv/store";
import { sliceEnd } from "../scheduling/time-slicing.ts";
import { nodeJson } from "./node-json.ts";

/** A chunk is sent once it has this many UTF-16 units. */
export const CHUNK_UNITS = 65_536;

/** Longer values are split, because each of thousands of paused readers may keep its latest part alive. */
const PART_UNITS = 4_096;

/** Yields `nodeJson(node)` in parts. */
export function* nodeParts(node: NodeExtern): Generator<string, void, void> {
  const { value } = node;
  if (value === null || value.length <= PART_UNITS) {
    yield nodeJson(node);
    return;
  }
  // Quotes inside the key are escaped, so the separator occurs once.
  const [head, tail] = nodeJson({ ...node, value: "" }).split(',"value":""');
  const isText = value.isWellFormed();
  yield `${head},"${isText ? "value" : "valueBase64"}":"`;
  yield* isText ? escapedParts(value) : base64Parts(value);
  yield `"${tail}`;
}

/** Yields a JSON string in parts, without its quotes. */
export function* escapedParts(text: string): Generator<string, void, void> {
  for (const slice of slicesOf(text, PART_UNITS)) yield JSON.stringify(slice).slice(1, -1);
}

/** Yields the base64 of a byte string in parts. */
export function* base64Parts(value: string): Generator<string, void, void> {
  let carry: Buffer = Buffer.alloc(0);
  for (const slice of slicesOf(value, PART_UNITS)) {
    // Base64 can be split only after a multiple of three bytes.
    const bytes = Buffer.concat([carry, textToBytes(slice)]);
    carry = bytes.subarray(bytes.length - (bytes.length % 3));
    yield bytes.toString("base64", 0, bytes.length - carry.length);
  }
  yield carry.toString("base64");
}

/** Yields the bytes of a byte string in chunks. */
export function* byteChunks(value: string): Generator<Uint8Array, void, void> {
  for (const slice of slicesOf(value, CHUNK_UNITS)) yield textToBytes(slice);
}

function* slicesOf(text: string, units: number): Generator<string, void, void> {
  for (let start = 0; start < text.length;) yield text.slice(start, (start = sliceEnd(text, start, units)));
}

/**
 * Joins parts into chunks. A null part ends a slice of work, and may yield an empty chunk. This is not a generator,
 * which would keep the latest chunk alive while it is suspended.
 */
export function chunksOf(parts: Iterator<string | null>): IterableIterator<string, undefined> {
  return {
    [Symbol.iterator]() {
      return this;
    },
    next() {
      let chunk = "";
      while (chunk.length < CHUNK_UNITS) {
        const part = parts.next();
        if (part.done === true && chunk === "") return { done: true, value: undefined };
        if (part.done === true || part.value === null) break;
        chunk += part.value;
      }
      return { done: false, value: chunk };
    },
    return() {
      parts.return?.();
      return { done: true, value: undefined };
    },
  };
}
