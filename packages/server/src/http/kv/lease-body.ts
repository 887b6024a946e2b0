// Serializes a lease with its keys. Long keys are streamed, because their JSON can be larger than the heap.

import { StringDecoder } from "node:string_decoder";
import { textToBytes } from "@kv/store";
import { chunksOf, escapedParts, PART_UNITS } from "../../streams/chunks.ts";
import { leasedKey } from "../../streams/node-json.ts";

/** Returns the JSON of `fields`, followed by `keys` and, if some are not valid UTF-8, `keysBase64`. */
export function leaseChunks(fields: object, paths: readonly string[]): IterableIterator<string, void> {
  return chunksOf(leaseParts(fields, paths));
}

function* leaseParts(fields: object, paths: readonly string[]): Generator<string, void, void> {
  const binary: string[] = [];
  let separator = "";
  yield `${JSON.stringify(fields).slice(0, -1)},"keys":[`;
  for (const path of paths) {
    const parts = textParts(path);
    if (parts === null) {
      binary.push(path);
      continue;
    }
    yield `${separator}"`;
    yield* parts;
    yield '"';
    separator = ",";
  }
  for (const [position, path] of binary.entries()) {
    yield position === 0 ? '],"keysBase64":["' : ',"';
    yield* base64Slices(keyBytes(path));
    yield '"';
  }
  yield "]}\n";
}

/**
 * Returns a key's JSON string in parts, without its quotes, or null if it is not valid UTF-8. A long key is copied to
 * an off-heap buffer, because each paused reader needs its own copy.
 */
function textParts(path: string): Iterable<string> | null {
  const key = leasedKey(path);
  if (!key.isWellFormed()) return null;
  return key.length <= PART_UNITS ? escapedParts([key]) : escapedSlices(Buffer.from(key));
}

function keyBytes(path: string): Buffer {
  return Buffer.from(textToBytes(leasedKey(path)));
}

function* escapedSlices(bytes: Buffer): Generator<string, void, void> {
  const decoder = new StringDecoder();
  for (let at = 0; at < bytes.length; at += PART_UNITS)
    yield* escapedParts([decoder.write(bytes.subarray(at, at + PART_UNITS))]);
}

function* base64Slices(bytes: Buffer): Generator<string, void, void> {
  const step = 3 * PART_UNITS; // Base64 can be split only after a multiple of three bytes.
  for (let at = 0; at < bytes.length; at += step) yield bytes.toString("base64", at, at + step);
}
