// Streams a bbolt file from sorted records, without holding it in memory.
//
// Each page follows the pages that it refers to, so the root comes last. The meta pages come first and name the root,
// so a first pass only measures the records.

import { assert } from "@kv/shared/assert";
import {
  BUCKET,
  BUCKET_HEAD_BYTES,
  ELEMENT_BYTES,
  MAGIC,
  META_BYTES,
  metaChecksum,
  PAGE_HEAD_BYTES,
  PageType,
  VERSION,
} from "./bolt-format.ts";

/** While the file is measured, the value may be its length. The next record may overwrite both buffers. */
export type BoltRecord = readonly [key: Uint8Array, value: Uint8Array | number];

/** For each bucket's name, a function that returns its records in key order. The buckets are read in name order. */
export type BoltBuckets = Readonly<Record<string, (isMeasuring: boolean) => Iterable<BoltRecord>>>;

/** The result of the first pass. */
export interface BoltLayout {
  readonly root: number;
  readonly sizeBytes: number;
}

type Child = readonly [firstKey: Uint8Array, page: number];

const PAGE_BYTES = 4_096;
const FREE_LIST_PAGE = 2;

/** A leaf spans several pages, which wastes less of its last one. bbolt splits such a leaf when it changes it. */
const LEAF_BYTES = 16 * PAGE_BYTES;

/** This many of etcd's revisions fit into a branch of one page. */
const BRANCH_CHILDREN = 120;

const NOTHING = Buffer.alloc(0);

/** Measures the file, and yields after each slice of work. */
export function measureBolt(buckets: BoltBuckets): Generator<unknown, BoltLayout, void> {
  return new PageWriter(true).file(buckets);
}

/** Yields the file in chunks. The next chunk may overwrite the previous one. */
export function* writeBolt(buckets: BoltBuckets, layout: BoltLayout): Generator<Buffer, void, void> {
  yield Buffer.concat([
    metaPage(0, layout),
    metaPage(1, layout),
    newPage(FREE_LIST_PAGE, PageType.FreeList, 0, 1),
  ]);
  const { root, sizeBytes } = yield* new PageWriter(false).file(buckets);
  assert(root === layout.root && sizeBytes === layout.sizeBytes, "both passes get the same records");
}

class PageWriter {
  readonly #isMeasuring: boolean;
  /** V8 counts each new buffer towards its next full GC. */
  readonly #reused = Buffer.allocUnsafe(LEAF_BYTES);
  #nextId = FREE_LIST_PAGE + 1;

  constructor(isMeasuring: boolean) {
    this.#isMeasuring = isMeasuring;
  }

  *file(buckets: BoltBuckets): Generator<Buffer, BoltLayout, void> {
    const heads: BoltRecord[] = [];
    for (const [name, recordsOf] of Object.entries(buckets).toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      const head = Buffer.alloc(BUCKET_HEAD_BYTES);
      head.writeUInt32LE(yield* this.#tree(recordsOf(this.#isMeasuring), 0));
      heads.push([Buffer.from(name), head]);
    }
    const root = yield* this.#tree(heads, BUCKET);
    return { root, sizeBytes: this.#nextId * PAGE_BYTES };
  }

  /** Returns the ID of the tree's root page. */
  *#tree(records: Iterable<BoltRecord>, flags: number): Generator<Buffer, number, void> {
    let level: Child[] = [];
    const leaf = new Leaf();
    for (const [key, value] of records) {
      const valueBytes = typeof value === "number" ? value : value.length;
      if (leaf.count > 0 && leaf.sizeBytes + ELEMENT_BYTES + key.length + valueBytes > LEAF_BYTES)
        yield this.#leaf(leaf, flags, level);
      assert(this.#isMeasuring || typeof value !== "number", "only the first pass omits values");
      leaf.add(key, valueBytes, typeof value === "number" ? null : value);
    }
    yield this.#leaf(leaf, flags, level);
    while (level.length > 1) {
      const children = level;
      // The branches get equal shares, because bbolt panics if it rebalances a page without a sibling.
      const count = Math.ceil(children.length / BRANCH_CHILDREN);
      const startOf = (at: number): number => Math.floor((at * children.length) / count);
      level = [];
      for (let at = 0; at < count; at++)
        yield this.#branch(children.slice(startOf(at), startOf(at + 1)), level);
    }
    return level[0]![1];
  }

  #leaf(leaf: Leaf, flags: number, level: Child[]): Buffer {
    level.push([leaf.firstKey, this.#nextId]);
    const page = this.#allocate(PageType.Leaf, leaf.count, leaf.sizeBytes);
    if (!this.#isMeasuring) leaf.copyTo(page, flags);
    leaf.clear();
    return page;
  }

  #branch(children: readonly Child[], level: Child[]): Buffer {
    let start = PAGE_HEAD_BYTES;
    let end = start + children.length * ELEMENT_BYTES;
    const sizeBytes = children.reduce((sum, [key]) => sum + key.length, end);
    level.push([children[0]![0], this.#nextId]);
    const page = this.#allocate(PageType.Branch, children.length, sizeBytes);
    if (this.#isMeasuring) return page;
    for (const [key, id] of children) {
      page.writeUInt32LE(end - start, start);
      page.writeUInt32LE(key.length, start + 4);
      page.writeUInt32LE(id, start + 8);
      page.set(key, end);
      start += ELEMENT_BYTES;
      end += key.length;
    }
    return page;
  }

  #allocate(type: number, elementCount: number, sizeBytes: number): Buffer {
    const [id, pageCount] = [this.#nextId, Math.ceil(sizeBytes / PAGE_BYTES)];
    this.#nextId += pageCount;
    return this.#isMeasuring ? NOTHING : newPage(id, type, elementCount, pageCount, this.#reused);
  }
}

/** Collects the records of a leaf. Their offsets in the page depend on their number. */
class Leaf {
  firstKey: Uint8Array = NOTHING;
  #lengths: (readonly [keyBytes: number, valueBytes: number])[] = [];
  #data = Buffer.allocUnsafe(LEAF_BYTES);
  #dataBytes = 0;

  get count(): number {
    return this.#lengths.length;
  }

  get sizeBytes(): number {
    return PAGE_HEAD_BYTES + this.count * ELEMENT_BYTES + this.#dataBytes;
  }

  /** Only the first record may exceed `LEAF_BYTES`. A null value is only counted. */
  add(key: Uint8Array, valueBytes: number, value: Uint8Array | null): void {
    if (this.count === 0) this.firstKey = Uint8Array.from(key);
    const start = this.#dataBytes;
    this.#dataBytes += key.length + valueBytes;
    this.#lengths.push([key.length, valueBytes]);
    if (value === null) return;
    if (this.#dataBytes > this.#data.length) this.#data = Buffer.allocUnsafe(this.#dataBytes);
    this.#data.set(key, start);
    this.#data.set(value, start + key.length);
  }

  copyTo(page: Buffer, flags: number): void {
    let start = PAGE_HEAD_BYTES;
    let end = start + this.count * ELEMENT_BYTES;
    this.#data.copy(page, end, 0, this.#dataBytes);
    for (const [keyBytes, valueBytes] of this.#lengths) {
      page.writeUInt32LE(flags, start);
      page.writeUInt32LE(end - start, start + 4);
      page.writeUInt32LE(keyBytes, start + 8);
      page.writeUInt32LE(valueBytes, start + 12);
      start += ELEMENT_BYTES;
      end += keyBytes + valueBytes;
    }
  }

  clear(): void {
    this.#lengths = [];
    this.#dataBytes = 0;
  }
}

function metaPage(id: number, { root, sizeBytes }: BoltLayout): Buffer {
  const page = newPage(id, PageType.Meta, 0, 1);
  const meta = page.subarray(PAGE_HEAD_BYTES);
  meta.writeUInt32LE(MAGIC, 0);
  meta.writeUInt32LE(VERSION, 4);
  meta.writeUInt32LE(PAGE_BYTES, 8);
  meta.writeUInt32LE(root, 16);
  meta.writeUInt32LE(FREE_LIST_PAGE, 32);
  meta.writeUInt32LE(sizeBytes / PAGE_BYTES, 40);
  meta.writeUInt32LE(id, 48); // bbolt writes transaction N to meta page N % 2
  meta.writeBigUInt64LE(metaChecksum(meta), META_BYTES - 8);
  return page;
}

function newPage(
  id: number,
  type: number,
  elementCount: number,
  pageCount: number,
  reused: Buffer = NOTHING,
): Buffer {
  const sizeBytes = pageCount * PAGE_BYTES;
  const page = sizeBytes <= reused.length ? reused.subarray(0, sizeBytes).fill(0) : Buffer.alloc(sizeBytes);
  page.writeUInt32LE(id, 0);
  page.writeUInt16LE(type, 8);
  page.writeUInt16LE(elementCount, 10);
  page.writeUInt32LE(pageCount - 1, 12);
  return page;
}
