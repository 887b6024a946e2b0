// Serializes a lease with its keys. Long keys are streamed, because their JSON can be larger than the heap.

import type { MemoryHolder } from "../../memory/memory-holder.ts";
import { nextIteration } from "../../scheduling/time-slicing.ts";
import { base64Parts, CHUNK_UNITS, chunksOf, escapedParts } from "../../streams/chunks.ts";
import { clientKey } from "../../streams/node-json.ts";

/**
 * Returns the key for a path from `keysOf`. Such a path is a rope of the tree's names, and reading it directly would
 * leave a flat copy in it for as long as the list lives.
 */
export function leasedKey(path: string): string {
  return clientKey(` ${path}`.slice(1));
}

/** Returns the JSON of `fields`, followed by `keys` and, if some are not valid UTF-8, `keysBase64`. */
export function leaseBody(
  fields: object,
  paths: readonly string[],
): string | (AsyncIterable<string> & MemoryHolder) {
  const parts = leaseParts(fields, paths);
  if (paths.reduce((sum, path) => sum + path.length, 0) <= CHUNK_UNITS) return [...parts].join("");
  const body = {
    // The response keeps the keys alive even if the lease expires.
    buffer: paths,
    async *[Symbol.asyncIterator]() {
      for (const chunk of chunksOf(parts)) {
        yield chunk;
        await nextIteration();
      }
      body.buffer = [];
    },
  };
  return body;
}

function* leaseParts(fields: object, paths: readonly string[]): Generator<string, void, void> {
  const binary: string[] = [];
  let separator = "";
  yield `${JSON.stringify(fields).slice(0, -1)},"keys":[`;
  for (const path of paths) {
    const key = leasedKey(path);
    if (!key.isWellFormed()) {
      binary.push(path);
      continue;
    }
    yield `${separator}"`;
    yield* escapedParts(key);
    yield '"';
    separator = ",";
  }
  for (const [position, path] of binary.entries()) {
    yield position === 0 ? '],"keysBase64":["' : ',"';
    yield* base64Parts(leasedKey(path));
    yield '"';
  }
  yield "]}\n";
}
