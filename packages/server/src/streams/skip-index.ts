// Summarizes the change log in blocks, each with a Bloom filter of the paths that changed. A stream that resumes skips
// the blocks without its keys, so that thousands of streams do not each scan the backlog after a failover.
//
// Blocks are built only when a stream lags, so writes cost nothing extra.

import type { ChangeLog } from "@kv/store";

/** A block ends with the first group that reaches this many events. */
export const BLOCK_EVENTS = 256;

/** With two bits per path, a block of 256 keys has about 0.1 % false positives. */
const FILTER_BYTES = 2_048;

/** Blocks built per call, which bounds the time of a call. */
const BUILD_BLOCKS = 16;

/** Paths that differ only after this many characters share a hash. */
const HASHED_UNITS = 512;

const SLASH = 0x2f;

interface Block {
  readonly from: number;
  readonly through: number;
  /** The hashes of changed keys and their ancestors, and the inverted hashes of removed directories. */
  readonly filter: Uint8Array;
}

/** Finds the parts of a change log that may concern a watch. */
export class SkipIndex {
  readonly #log: ChangeLog;
  #blocks: Block[] = [];

  constructor(log: ChangeLog) {
    this.#log = log;
  }

  /** Returns the first range from index `from` on that may have events for `paths`. */
  nextRange(paths: readonly string[], from: number): { readonly from: number; readonly through: number } {
    const probes = new Set<number>();
    for (const path of paths) probes.add(hashPath(path, (ancestor) => probes.add(~ancestor)));
    const hashes = [...probes];
    let start = from;
    for (const { from: first, through, filter } of this.#blocks) {
      if (through < start) continue;
      if (first > start || hashes.some((hash) => hasBit(filter, hash) && hasBit(filter, hash >> 16)))
        return { from: start, through };
      start = through + 1;
    }
    return { from: start, through: start + BLOCK_EVENTS };
  }

  /** Drops evicted blocks and adds some of those that end before `index`. Returns the number of events read. */
  extend(index: number): number {
    const { startIndex } = this.#log;
    while ((this.#blocks[0]?.through ?? startIndex) < startIndex) this.#blocks.shift();
    let from = (this.#blocks.at(-1)?.through ?? startIndex - 1) + 1;
    if (index - from < BLOCK_EVENTS) return 0;
    let filter = new Uint8Array(FILTER_BYTES);
    const add = (hash: number): void => {
      setBit(filter, hash);
      setBit(filter, hash >> 16);
    };
    let [count, sealedCount, through] = [0, 0, 0];
    for (const event of this.#log.from(from)) {
      // A group cannot span blocks, so a very large one is not read, and may concern every watch.
      if (event.groupThrough - event.groupFrom >= BUILD_BLOCKS * BLOCK_EVENTS) {
        this.#blocks.push({ from, through: event.groupThrough, filter: filter.fill(0xff) });
        break;
      }
      if (count - sealedCount >= BLOCK_EVENTS && event.groupThrough !== through) {
        this.#blocks.push({ from, through, filter });
        if (count >= BUILD_BLOCKS * BLOCK_EVENTS) break;
        [from, sealedCount, filter] = [through + 1, count, new Uint8Array(FILTER_BYTES)];
      }
      const hash = hashPath(event.node.key, add);
      add(hash);
      if (event.isDirectoryRemoval()) add(~hash);
      through = event.groupThrough;
      count++;
    }
    return count;
  }

  /** Forgets all blocks. Call it if the store may have gone back to an earlier index. */
  clear(): void {
    this.#blocks = [];
  }
}

/** Returns the FNV-1a hash of a path, and passes the hashes of its ancestors to `visit`. */
function hashPath(path: string, visit: (hash: number) => unknown): number {
  let hash = 0x811c9dc5;
  for (let at = 1; at < Math.min(path.length, HASHED_UNITS); at++) {
    const code = path.charCodeAt(at);
    if (code === SLASH) visit(hash);
    hash = Math.imul(hash ^ code, 0x01000193);
  }
  if (path.length > HASHED_UNITS) visit(hash);
  return hash;
}

function setBit(filter: Uint8Array, hash: number): void {
  filter[(hash >>> 3) % FILTER_BYTES]! |= 1 << (hash & 7);
}

function hasBit(filter: Uint8Array, hash: number): boolean {
  return (filter[(hash >>> 3) % FILTER_BYTES]! & (1 << (hash & 7))) !== 0;
}
