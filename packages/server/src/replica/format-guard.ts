// Marks the WAL as data format 2 before the first entry of feature level 1 is written to it. Hot path.
//
// The cluster version and the snapshot's mark are not enough to stop older programs. An older kvd ignores the
// version with --take-over-v3-data, the snapshot is written later, and a corrupt snapshot is skipped. Such a
// reader would skip transactions and serve different keys. It cannot read past the WAL's format record.

import { EntryType, type Entry, type Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { featureLevelOf } from "../cluster/feature-level.ts";
import type { MemberStorage } from "../start/storage.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { isTxnEntry } from "../entries/txn/txn-codec.ts";

/** The encoded method and path that follow the request ID in an entry that sets the cluster version. */
const VERSION_START = Buffer.from(`\x12\x03PUT\x1a\x0a${VERSION_PATH}`, "latin1");

export interface FormatGuardDeps {
  readonly storage: Pick<MemberStorage, keyof StableStorage | "raiseFormat">;
  /** Whether the WAL already has the format record. */
  readonly isMarked: boolean;
  /** Returns the applied feature level, which may come from a snapshot. */
  readonly featureLevel: () => number;
  /** Called once, before the record is written. */
  readonly onMark: () => void;
}

/** A `StableStorage` wrapper that writes the format record when a batch first requires it. */
export class FormatGuard implements StableStorage {
  readonly #deps: FormatGuardDeps;
  #isMarked: boolean;

  constructor(deps: FormatGuardDeps) {
    this.#deps = deps;
    this.#isMarked = deps.isMarked;
  }

  /** Whether the WAL locks out older programs. The record stays even if raft discards the entry that caused it. */
  get isMarked(): boolean {
    return this.#isMarked;
  }

  save(batch: SaveBatch): Promise<void> {
    const { storage, featureLevel, onMark } = this.#deps;
    if (this.#isMarked || (featureLevel() === 0 && !batch.entries.some(requiresLevel1)))
      return storage.save(batch);
    this.#isMarked = true;
    onMark();
    return storage.raiseFormat(2).then(() => storage.save(batch));
  }

  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#deps.storage.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    return this.#deps.storage.close();
  }
}

/**
 * Whether an entry raises the level or is a transaction. A follower that catches up from a snapshot never sees
 * the former, and saves transactions before it has applied the snapshot.
 */
function requiresLevel1(entry: Entry): boolean {
  const { type, data } = entry;
  if (type !== EntryType.Normal || data === null) return false;
  if (isTxnEntry(data)) return true;
  let idEnd = 1;
  while ((data[idEnd] ?? 0) >= 0x80) idEnd++;
  return hasAt(data, idEnd + 1, VERSION_START) && featureLevelOf(clusterVersionIn(entry)) > 0;
}

function hasAt(data: Uint8Array, start: number, expected: Uint8Array): boolean {
  for (let i = 0; i < expected.length; i++) if (data[start + i] !== expected[i]) return false;
  return true;
}
