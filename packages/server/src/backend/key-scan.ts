// Finds the current keys in etcd's bucket `key`, which has a record for each put and delete since the last compaction.
//
// If the records fit into memory, one pass decodes them all. Otherwise it only marks the last record of each key, and a
// second pass decodes those. Even the names of deleted keys may be too many for the heap. The first pass therefore divides
// them into shards, drops shards while they exceed its memory, and runs again for those.

import { FILE_BYTES, storedBytes, type KeyValue, type Tombstones } from "@kv/store/internal";
import { KEY_VALUE } from "../entries/v3/key-messages.ts";
import { message } from "../entries/v3/schema.ts";
import { BoltError, valueIn, type OpenBucket } from "./bolt-reader.ts";
import { corruptRecord, decodeRecord, UnsupportedDatabaseError } from "./record-reader.ts";
import { COMPACTION_KEYS, REVISION_BYTES, TOMBSTONE } from "./records.ts";

export interface ScanOptions {
  /** Receives each current key, in the order of their revisions. */
  readonly onKey: (kv: KeyValue) => void;
  /** The heap that the scan may use for names, and again for decoded records. */
  readonly memoryBytes: number;
  /** Receives the compaction revision, and the later deletes. */
  readonly tombstones?: Tombstones;
  /** The length of the file, for estimating the progress. */
  readonly fileBytes?: number;
}

export interface KeyScan {
  readonly revision: number;
  /** The revision of the last put or delete that has a record. */
  readonly changedAt: number;
}

/** Leaves safe integers for later writes. */
const REVISION_MAX = 8e15;

const SHARDS = 256;

/** A string header and an entry in a Map. */
const ENTRY_BYTES = 72;

/** A slice takes about two milliseconds. Each record counts as `recordBytes` more than its length. */
const SLICE = { bytes: 1024 * 1024, recordBytes: 1_024, decodedRecords: 1_024 };

const KEY_HEAD = message<Pick<KeyValue, "key" | "modRevision">>({
  key: [1, "bytes"],
  modRevision: [3, "int"],
});

/** Yields its progress from 0 to 1 after each slice of work. @throws {BoltError | UnsupportedDatabaseError} */
export function* scanKeys(open: OpenBucket, options: ScanOptions): Generator<number, KeyScan, void> {
  const { onKey, memoryBytes, tombstones, fileBytes = Infinity } = options;
  const compactions = COMPACTION_KEYS.flatMap((name) => valueIn(open("meta"), name) ?? []);
  const compactedAt = Math.max(0, ...compactions.map(revisionIn));
  tombstones?.markUnknownThrough(compactedAt);
  let [revision, changedAt] = [1, 0];

  /** Returns the number of records. The progress goes from `from` to `to`. */
  function* pass(from: number, to: number, visit: (name: Buffer, value: Buffer, position: number) => void) {
    let [position, readBytes, sliceBytes] = [0, 0, 0];
    for (const [name, value] of open("key")) {
      visit(name, value, position++);
      readBytes += name.length + value.length;
      if ((sliceBytes += SLICE.recordBytes + value.length) < SLICE.bytes) continue;
      sliceBytes = 0;
      tombstones?.evictBefore(Infinity);
      yield from + ((to - from) * readBytes) / fileBytes;
    }
    return position;
  }

  /** The current records by position, or null once the records have exceeded the memory. */
  let decoded: (KeyValue | null)[] | null = [];
  let decodedBytes = 0;
  let isCurrent = new Uint8Array();
  for (let first = 0; first < SHARDS;) {
    const shards = Array.from({ length: SHARDS - first }, () => ({
      last: new Map<string, number>(),
      sizeBytes: 0,
    }));
    let [sizeBytes, revisionStart] = [0, 0];
    const progress = 0.4 + (0.2 * first) / SHARDS;
    const count = yield* pass(first === 0 ? 0 : progress, progress, (name, value, position) => {
      revision = revisionIn(name);
      if (value.length === 0) return; // from etcdutl's --bump-revision
      if (revision !== changedAt) revisionStart = position;
      changedAt = revision;
      const kv = decoded && decodeRecord("key", KEY_VALUE, value);
      const { key, modRevision } = kv ?? decodeRecord("key", KEY_HEAD, value);
      const isDelete = name[REVISION_BYTES] === TOMBSTONE;
      if (!isDelete && (key === "" || modRevision !== revision)) throw corruptRecord("key");
      if (isDelete && first === 0 && revision > compactedAt) tombstones?.addKey(key, revision, "deleted");
      const shard = shards[(hashOf(key) % SHARDS) - first];
      if (shard === undefined) return;
      const previous = shard.last.get(key) ?? -1;
      if (previous >= revisionStart) tombstones?.addKey(key, revision, "repeated");
      if (isDelete) shard.last.delete(key);
      else shard.last.set(key, position);
      if (decoded !== null && kv !== null) {
        decoded[position] = isDelete ? null : kv;
        if (previous >= 0) decoded[previous] = null;
        // A record costs more than its name, so this happens before a shard is dropped.
        if ((decodedBytes += FILE_BYTES + 2 * key.length + storedBytes(kv.value)) > memoryBytes)
          decoded = null;
      }
      const growthBytes = (Number(!isDelete) - Number(previous >= 0)) * (ENTRY_BYTES + 2 * key.length);
      shard.sizeBytes += growthBytes;
      sizeBytes += growthBytes;
      while (sizeBytes > memoryBytes && shards.length > 1) sizeBytes -= shards.pop()!.sizeBytes;
    });
    if (decoded !== null) break;
    if (first === 0) isCurrent = new Uint8Array(count);
    first += shards.length;
    let marked = 0;
    for (const { last } of shards) {
      for (const position of last.values()) {
        isCurrent[position] = 1;
        if (++marked % 65_536 === 0) yield progress;
      }
      last.clear();
    }
  }
  if (decoded === null) {
    yield* pass(0.6, 1, (_, value, position) => {
      if (isCurrent[position] === 1) onKey(decodeRecord("key", KEY_VALUE, value));
    });
  } else {
    for (let position = 0; position < decoded.length; position++) {
      const kv = decoded[position];
      if (kv) onKey(kv);
      if (position % SLICE.decodedRecords === 0) yield 0.6 + (0.4 * position) / decoded.length;
    }
  }
  return { revision: Math.max(revision, compactedAt), changedAt };
}

/** Returns a 32-bit hash. `seed` may be the hash of a preceding text. */
export function hashOf(text: string, seed: number = 1): number {
  let hash = seed;
  for (let at = 0; at < text.length; at++) {
    hash = Math.imul(hash ^ text.charCodeAt(at), 0x5bd1_e995);
    hash ^= hash >>> 15;
  }
  return hash >>> 0;
}

function revisionIn(bytes: Buffer): number {
  if (bytes.length < REVISION_BYTES) throw new BoltError("a revision is invalid");
  const revision = bytes.readUInt32BE(0) * 2 ** 32 + bytes.readUInt32BE(4);
  if (revision <= REVISION_MAX) return revision;
  throw new UnsupportedDatabaseError(
    `its revision exceeds ${REVISION_MAX}`,
    "copy the keys to a new kv cluster with etcdctl make-mirror",
  );
}
