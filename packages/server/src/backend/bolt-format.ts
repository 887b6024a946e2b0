// The file format of bbolt, etcd 3's database: two meta pages, and a B+tree of buckets that each are a B+tree.
//
//   page     id 8 | flags 2 | count 2 | overflow 4 | elements…       all little-endian
//   meta     magic 4 | version 4 | page size 4 | flags 4 | root 8 | sequence 8 | free list 8 | pages 8 | txid 8 | checksum 8
//   branch   position 4 | key size 4 | page 8
//   leaf     flags 4 | position 4 | key size 4 | value size 4         position is relative to the element

export const MAGIC = 0xed0cdaed;
export const VERSION = 2;
export const PAGE_HEAD_BYTES = 16;
export const META_BYTES = 64;
export const ELEMENT_BYTES = 16;

export const PageType = { Branch: 0x01, Leaf: 0x02, Meta: 0x04, FreeList: 0x10 } as const;

/** The leaf element flag that marks its value as a bucket. */
export const BUCKET = 0x01;

/** A bucket value starts with its root page ID and a sequence number. An inline bucket's page follows them. */
export const BUCKET_HEAD_BYTES = 16;

/** The number of bytes that `isBoltFile` needs. */
export const BOLT_SIGNATURE_BYTES: number = PAGE_HEAD_BYTES + 4;

/** Reports whether these are the first bytes of a bbolt file. */
export function isBoltFile(start: Buffer): boolean {
  return start.length >= BOLT_SIGNATURE_BYTES && start.readUInt32LE(PAGE_HEAD_BYTES) === MAGIC;
}

/** Computes the checksum of a meta record, which is the 64-bit FNV-1a hash of its other fields. */
export function metaChecksum(meta: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of meta.subarray(0, META_BYTES - 8))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}
