// Serializes nodes into chunks of bounded size, so that neither a large directory nor a long key or value blocks the
// event loop or is held in memory twice.

import { textToBytes } from "@kv/store";
import { textOrRawOf, type RawValue } from "@kv/store/internal";
import { KEYS_NAMESPACE } from "../entries/v2/request.ts";
import { sliceEnd } from "../scheduling/time-slicing.ts";
import { concatenate, keyPieces, type WalkedNode } from "./key-pieces.ts";
import { clientKey, nodeJson, nodeJsonEnd, textJson } from "./node-json.ts";

/** A chunk is sent once it has this many UTF-16 units. */
export const CHUNK_UNITS = 65_536;

/** Longer keys and values are split, because each of thousands of paused readers may keep its latest part alive. */
export const PART_UNITS = 4_096;

/** A part of a byte string. */
type Piece = string | RawValue;

/** Yields `nodeJson(node)` in parts. */
export function* nodeParts(node: WalkedNode): Generator<string, void, void> {
  const { key } = node;
  const value = textOrRawOf(node);
  if (key.length <= PART_UNITS && (value === null || value.length <= PART_UNITS)) {
    yield nodeJson(node);
    return;
  }
  if (key.length > PART_UNITS) yield* fieldParts('{"key', keyPieces(node, KEYS_NAMESPACE.length));
  else yield `{${textJson("key", clientKey(key))}`;
  if (value !== null) yield* fieldParts(',"value', [value]);
  yield nodeJsonEnd(node);
}

/** Yields a field as `textJson` would. `start` ends with the field's name. */
function* fieldParts(start: string, pieces: readonly Piece[]): Generator<string, void, void> {
  const isText = pieces.every((piece): piece is string => typeof piece === "string" && piece.isWellFormed());
  yield isText ? `${start}":"` : `${start}Base64":"`;
  yield* isText ? escapedParts(pieces) : base64Parts(pieces);
  yield '"';
}

/** Yields a JSON string in parts, without its quotes. */
export function* escapedParts(pieces: readonly string[]): Generator<string, void, void> {
  for (const slice of slicesOf(pieces, PART_UNITS)) yield JSON.stringify(slice).slice(1, -1);
}

/**
 * Returns `before` and a JSON string in parts, for formats without base64 keys. Invalid UTF-8 becomes U+FFFD.
 * Short text takes one part, because a listing calls this for each key.
 */
export function quotedParts(before: string, pieces: readonly string[]): Iterable<string> {
  const text = concatenate(pieces);
  if (text.length <= PART_UNITS) return [before + JSON.stringify(text.toWellFormed())];
  return longQuotedParts(before, pieces);
}

function* longQuotedParts(before: string, pieces: readonly string[]): Generator<string, void, void> {
  yield `${before}"`;
  for (const slice of slicesOf(pieces, PART_UNITS)) yield* escapedParts([slice.toWellFormed()]);
  yield '"';
}

/** Yields the base64 of a byte string in parts. */
export function* base64Parts(pieces: readonly Piece[]): Generator<string, void, void> {
  let carry: Buffer = Buffer.alloc(0);
  for (const slice of byteSlicesOf(pieces, PART_UNITS)) {
    // Base64 can be split only after a multiple of three bytes.
    const bytes = Buffer.concat([carry, slice]);
    carry = bytes.subarray(bytes.length - (bytes.length % 3));
    yield bytes.toString("base64", 0, bytes.length - carry.length);
  }
  yield carry.toString("base64");
}

/** Yields the bytes of a byte string in chunks. */
export function byteChunks(value: Piece): Generator<Uint8Array, void, void> {
  return byteSlicesOf([value], CHUNK_UNITS);
}

function* byteSlicesOf(pieces: readonly Piece[], units: number): Generator<Uint8Array, void, void> {
  for (const piece of pieces) {
    if (typeof piece === "string") for (const slice of slicesOf([piece], units)) yield textToBytes(slice);
    else
      for (let at = 0; at < piece.content.length; at += units)
        yield Buffer.from(piece.content.slice(at, at + units), "latin1");
  }
}

function* slicesOf(pieces: readonly string[], units: number): Generator<string, void, void> {
  for (const text of pieces)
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
