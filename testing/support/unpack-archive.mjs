// Unpacks recorded data directories. Some hold two preallocated WAL files of 64 MB, which take tar a second, so each
// archive is decompressed once per process and trailing zeros become a hole.

import { mkdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { parseTar } from "nanotar";

const ZEROS = Buffer.alloc(64 * 1024);

/** The entries of each archive, by its path. */
const cache = new Map();

/** Unpacks a `.tar.gz` file into `directory`. With `only`, it unpacks just the entry of that name. */
export function unpackArchive(archive, directory, { only } = {}) {
  if (!cache.has(archive)) cache.set(archive, readEntries(archive));
  const entries = cache.get(archive).filter(({ name }) => only === undefined || name === only);
  if (entries.length === 0) throw new Error(`${archive} does not contain ${only ?? "any file"}`);
  for (const { name, mode, size, content } of entries) {
    const path = join(directory, name);
    if (content === null) mkdirSync(path, { recursive: true, mode });
    else {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, content, { mode });
      truncateSync(path, size);
    }
  }
}

function readEntries(archive) {
  // The copy gives parseTar a whole ArrayBuffer, which it requires.
  const tar = new Uint8Array(gunzipSync(readFileSync(archive), { chunkSize: 1024 * 1024 }));
  return parseTar(tar).map(({ name, type, size, attrs, data = new Uint8Array() }) => {
    if (type !== "file" && type !== "directory") throw new Error(`${archive}: ${name} is a ${type}`);
    const content = type === "file" ? withoutTrailingZeros(data) : null;
    return { name, mode: Number.parseInt(attrs.mode, 8), size, content };
  });
}

/** Returns a copy without the final blocks of zeros. */
function withoutTrailingZeros(data) {
  let end = data.length;
  while (end >= ZEROS.length && ZEROS.equals(data.subarray(end - ZEROS.length, end))) end -= ZEROS.length;
  return data.slice(0, end);
}
