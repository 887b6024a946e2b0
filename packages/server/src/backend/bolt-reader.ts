// A minimal reader for bbolt, etcd 3's database format. It reads only the pages on the path to a key.
// npm has no maintained bbolt library.
//
// It takes no lock, so a server may be writing and reusing pages. A result is valid only if the transaction
// ID did not change during the read.

import { closeSync, fstatSync, openSync, readSync } from "node:fs";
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

const PAGE_SIZES = [4_096, 8_192, 16_384, 32_768, 65_536, 1_024, 2_048];
/** No real tree is this deep, so reaching this depth indicates a cycle. */
const MAX_DEPTH = 32;
/** The limit for a page and its overflow pages. bbolt does not split a leaf of up to four values. */
const MAX_PAGE_BYTES = 1024 * 1024 * 1024;
const MAX_ATTEMPTS = 20;
/** Reads grow up to this length while the pages are consecutive. */
const READ_AHEAD_BYTES = 64 * 1024;

/** The file is not a bbolt database, or is corrupt. */
export class BoltError extends Error {
  override readonly name = "BoltError";
}

/** The key-value pairs of a bucket in key order, excluding nested buckets. A missing bucket is empty. */
export type BoltBucket = Iterable<readonly [key: Buffer, value: Buffer]> & { readonly exists: boolean };

/** Returns a bucket, which can be iterated once. */
export type OpenBucket = (name: string) => BoltBucket;

export interface OpenBolt {
  readonly open: OpenBucket;
  readonly fileBytes: number;
}

/** A file descriptor, or the content of the file. */
type BoltFile = number | Buffer;

interface Meta {
  readonly pageBytes: number;
  readonly root: number;
  readonly pageCount: number;
  readonly transaction: bigint;
}

/**
 * Calls `read` with a consistent view of the database's buckets. `read` may be called more than once and must
 * not retain the buckets.
 *
 * @param source A path or a file descriptor.
 * @throws {BoltError}
 * @throws the system error if the file cannot be read
 */
export function readBolt<T>(source: string | number, read: (open: OpenBucket) => T): T {
  const file = typeof source === "number" ? source : openSync(source, "r");
  try {
    for (let attempt = 1; ; attempt++) {
      const meta = readMeta(file);
      const result = attemptTo(() =>
        read((name) => bucketNamed(new Pages(file, meta.pageBytes), meta, name)),
      );
      // A later transaction may have reused pages, which makes both results and errors meaningless.
      if (readMeta(file).transaction === meta.transaction) return result();
      if (attempt === MAX_ATTEMPTS) throw new BoltError("the database kept changing while it was read");
    }
  } finally {
    if (file !== source) closeSync(file);
  }
}

/**
 * Opens a database for a read that pauses. Results and errors are meaningless once it `hasChanged`.
 *
 * @throws {BoltError}
 */
export function openBolt(file: BoltFile): OpenBolt & { hasChanged: () => boolean } {
  const meta = readMeta(file);
  return {
    open: (name) => bucketNamed(new Pages(file, meta.pageBytes), meta, name),
    fileBytes: meta.pageCount * meta.pageBytes,
    hasChanged: () => readMeta(file).transaction !== meta.transaction,
  };
}

/** Returns the length that a database has according to its meta page. @throws {BoltError} */
export function boltSizeBytes(file: number): number {
  const { pageCount, pageBytes } = readMeta(file);
  return pageCount * pageBytes;
}

/** Finds a record in a small bucket. */
export function valueIn(bucket: BoltBucket, name: string): Buffer | null {
  for (const [key, value] of bucket) if (key.toString() === name) return value;
  return null;
}

/** Like `valueIn`, for a 64-bit number that defaults to 0. @throws {BoltError} */
export function numberIn(bucket: BoltBucket, name: string): number {
  const value = valueIn(bucket, name);
  if (value !== null && value.length !== 8) throw new BoltError(`${name} is corrupt`);
  return Number(value?.readBigUInt64BE(0) ?? 0);
}

/** Runs `action` and returns a function that yields its result or rethrows its error. */
function attemptTo<T>(action: () => T): () => T {
  try {
    const result = action();
    return () => result;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

/** Returns the newer valid meta page. Writers always overwrite the older one. */
function readMeta(file: BoltFile): Meta {
  const first = metaAt(file, 0);
  const sizes = first === null ? PAGE_SIZES : [first.pageBytes];
  const second = sizes.map((size) => metaAt(file, size)).find((meta) => meta !== null) ?? null;
  const newest =
    first === null || (second !== null && second.transaction > first.transaction) ? second : first;
  if (newest === null) throw new BoltError("not an etcd 3 database, or its meta pages are corrupt");
  return newest;
}

function metaAt(file: BoltFile, offset: number): Meta | null {
  const bytes = Buffer.alloc(PAGE_HEAD_BYTES + META_BYTES);
  if (readAt(file, bytes, offset) < bytes.length) return null;
  const meta = bytes.subarray(PAGE_HEAD_BYTES);
  if (meta.readUInt32LE(0) !== MAGIC || meta.readUInt32LE(4) !== VERSION) return null;
  if (meta.readBigUInt64LE(META_BYTES - 8) !== metaChecksum(meta)) return null;
  if (!PAGE_SIZES.includes(meta.readUInt32LE(8))) return null;
  return {
    pageBytes: meta.readUInt32LE(8),
    root: Number(meta.readBigUInt64LE(16)),
    pageCount: Number(meta.readBigUInt64LE(40)),
    transaction: meta.readBigUInt64LE(48),
  };
}

function readAt(file: BoltFile, target: Buffer, offset: number): number {
  if (typeof file === "number") return readSync(file, target, 0, target.length, offset);
  return file.subarray(offset).copy(target);
}

/** Reads the pages of one bucket by ID. */
class Pages {
  readonly #file: BoltFile;
  readonly #pageBytes: number;
  readonly #fileBytes: number;
  /** A tree refers to each page once, so a walk of a valid file reads less than its length. */
  #readBytes = 0;
  /** The result of the last read, and its position in the file. */
  #chunk: Buffer = NOTHING;
  #chunkStart = 0;

  constructor(file: BoltFile, pageBytes: number) {
    this.#file = file;
    this.#pageBytes = pageBytes;
    this.#fileBytes = typeof file === "number" ? fstatSync(file).size : file.length;
  }

  at(id: number): Buffer {
    const head = this.#read(id, this.#pageBytes);
    const sizeBytes = (1 + head.readUInt32LE(12)) * this.#pageBytes;
    if (Number(head.readBigUInt64LE(0)) !== id || sizeBytes > MAX_PAGE_BYTES) throw corruptPage(id);
    const page = sizeBytes === head.length ? head : this.#read(id, sizeBytes);
    this.#readBytes += sizeBytes;
    if (this.#readBytes > this.#fileBytes) throw new BoltError("the page tree is cyclic or too deep");
    return page;
  }

  #read(id: number, sizeBytes: number): Buffer {
    const offset = id * this.#pageBytes;
    const [start, { length }] = [offset - this.#chunkStart, this.#chunk];
    if (start >= 0 && start + sizeBytes <= length) return this.#chunk.subarray(start, start + sizeBytes);
    const aheadBytes = start > 0 && start <= length ? Math.min(4 * length, READ_AHEAD_BYTES) : 0;
    const isInside = offset + sizeBytes <= this.#fileBytes;
    const bytes = isInside ? Buffer.allocUnsafe(Math.max(sizeBytes, aheadBytes)) : NOTHING;
    const readBytes = isInside ? readAt(this.#file, bytes, offset) : 0;
    if (readBytes < sizeBytes) throw new BoltError(`the file is truncated before page ${id}`);
    this.#chunk = bytes.subarray(0, readBytes);
    this.#chunkStart = offset;
    return bytes.subarray(0, sizeBytes);
  }
}

function bucketNamed(pages: Pages, { root }: Meta, name: string): BoltBucket {
  const value = bucketValue(pages, pages.at(root), Buffer.from(name));
  if (value === null) return Object.assign([], { exists: false });
  if (value.length < BUCKET_HEAD_BYTES) throw new BoltError(`the bucket ${name} is corrupt`);
  const ownRoot = Number(value.readBigUInt64LE(0));
  const page = ownRoot === 0 ? value.subarray(BUCKET_HEAD_BYTES) : pages.at(ownRoot);
  return Object.assign(itemsOf(pages, page, name), { exists: true });
}

/** Descends to the leaf that would hold the bucket, and returns its value or null. */
function bucketValue(pages: Pages, root: Buffer, name: Buffer): Buffer | null {
  let page = root;
  for (let depth = 0; depth < MAX_DEPTH; depth++) {
    const elements = elementsOf(page);
    if (!isBranch(page)) {
      return elements.find(({ key, flags }) => flags === BUCKET && key.equals(name))?.value ?? null;
    }
    const next = elements.findLast(({ key }) => Buffer.compare(key, name) <= 0) ?? elements[0];
    if (next === undefined) return null;
    page = pages.at(next.page);
  }
  throw new BoltError("the page tree is cyclic or too deep");
}

function* itemsOf(
  pages: Pages,
  root: Buffer,
  name: string,
): Generator<readonly [Buffer, Buffer], void, void> {
  /** The remaining children of each branch on the path, last first. */
  const branches: Element[][] = [];
  let previous: Buffer = NOTHING;
  for (let page = root; ;) {
    if (!isBranch(page)) {
      for (const { key, value, flags } of elementsOf(page)) {
        if (flags === BUCKET) continue;
        if (key.compare(previous) <= 0) throw new BoltError(`the bucket ${name} is out of order`);
        previous = key;
        yield [key, value];
      }
    } else if (branches.push(elementsOf(page).toReversed()) === MAX_DEPTH)
      throw new BoltError("the page tree is cyclic or too deep");
    while (branches.at(-1)?.length === 0) branches.pop();
    const next = branches.at(-1)?.pop();
    if (next === undefined) return;
    page = pages.at(next.page);
  }
}

interface Element {
  readonly key: Buffer;
  /** Set for leaf elements. */
  readonly value: Buffer;
  readonly flags: number;
  /** The child page ID, set for branch elements. */
  readonly page: number;
}

const NOTHING = Buffer.alloc(0);

function elementsOf(page: Buffer): Element[] {
  const elements: Element[] = [];
  const hasPages = isBranch(page);
  const count = page.readUInt16LE(10);
  for (let i = 0; i < count; i++) {
    const start = PAGE_HEAD_BYTES + i * ELEMENT_BYTES;
    if (start + ELEMENT_BYTES > page.length) throw corruptPage(page);
    if (hasPages) {
      const keyStart = start + page.readUInt32LE(start);
      const key = partOf(page, keyStart, page.readUInt32LE(start + 4));
      elements.push({ key, value: NOTHING, flags: 0, page: Number(page.readBigUInt64LE(start + 8)) });
    } else {
      const keyStart = start + page.readUInt32LE(start + 4);
      const keyBytes = page.readUInt32LE(start + 8);
      const key = partOf(page, keyStart, keyBytes);
      const value = partOf(page, keyStart + keyBytes, page.readUInt32LE(start + 12));
      elements.push({ key, value, flags: page.readUInt32LE(start), page: 0 });
    }
  }
  return elements;
}

function isBranch(page: Buffer): boolean {
  if (page.length < PAGE_HEAD_BYTES) throw corruptPage(page);
  const flags = page.readUInt16LE(8);
  if (flags !== PageType.Branch && flags !== PageType.Leaf) throw corruptPage(page);
  return flags === PageType.Branch;
}

function partOf(page: Buffer, start: number, length: number): Buffer {
  if (start + length > page.length) throw corruptPage(page);
  return page.subarray(start, start + length);
}

function corruptPage(page: Buffer | number): BoltError {
  const id = typeof page === "number" ? page : page.length < 8 ? "?" : page.readBigUInt64LE(0);
  return new BoltError(`page ${id} is corrupt`);
}
