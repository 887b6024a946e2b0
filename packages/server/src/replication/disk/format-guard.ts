// Marks the WAL with the data format of a feature level before the first entry of that level.
//
// The cluster version and the snapshot's mark are not enough to stop older programs. An older kvd ignores the
// version with --take-over-v3-data, the snapshot is written later, and a corrupt snapshot is skipped. Such a
// reader would skip transactions and serve different keys. It cannot read past the WAL's format record.

import { EntryType, type Entry, type Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";
import { assert } from "@kv/shared/assert";
import { VERSION_PATH } from "../../entries/v2/request.ts";
import { featureLevelOf, levelInfo, MAX_FEATURE_LEVEL } from "../../config/feature-level.ts";
import type { MemberStorage } from "./storage.ts";
import { clusterVersionIn } from "../../entries/summary.ts";
import { kindOfEntry } from "../../entries/kinds.ts";

/** The encoded method and path that follow the request ID in an entry that sets the cluster version. */
const VERSION_START = Buffer.from(`\x12\x03PUT\x1a\x0a${VERSION_PATH}`, "latin1");

export interface FormatGuardDeps {
  readonly storage: Pick<MemberStorage, keyof StableStorage | "raiseFormat">;
  /** The feature level that the WAL is already marked for. */
  readonly formatLevel: number;
  /** Returns the applied feature level, which may come from a snapshot. */
  readonly featureLevel: () => number;
  /** Called before a format record is written. */
  readonly onRaise: (level: number) => void;
}

/** A `StableStorage` wrapper that writes the format record when a batch first requires it. */
export class FormatGuard implements StableStorage {
  readonly #deps: FormatGuardDeps;
  #formatLevel: number;

  constructor(deps: FormatGuardDeps) {
    this.#deps = deps;
    this.#formatLevel = deps.formatLevel;
  }

  /** The level that the WAL is marked for. The record stays even if raft discards the entry that caused it. */
  get formatLevel(): number {
    return this.#formatLevel;
  }

  save(batch: SaveBatch): Promise<void> {
    const { storage, featureLevel, onRaise } = this.#deps;
    if (this.#formatLevel === MAX_FEATURE_LEVEL) return storage.save(batch);
    let required = featureLevel();
    for (const entry of batch.entries) required = Math.max(required, requiredLevel(entry));
    if (required <= this.#formatLevel) return storage.save(batch);
    // An unsupported level stops the member when it is applied.
    const { level, walFormat } = levelInfo(Math.min(required, MAX_FEATURE_LEVEL));
    assert(level !== 0, "the marked level only rises");
    this.#formatLevel = level;
    onRaise(level);
    return storage.raiseFormat(walFormat).then(() => storage.save(batch));
  }

  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#deps.storage.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    return this.#deps.storage.close();
  }
}

/**
 * Returns the level that an entry sets or that its kind requires. A follower that catches up from a snapshot
 * never sees the level being set, and saves later entries before it has applied the snapshot.
 */
function requiredLevel(entry: Entry): number {
  const { type, data } = entry;
  if (type !== EntryType.Normal || data === null) return 0;
  const { level } = kindOfEntry(data);
  if (level > 0) return level;
  let idEnd = 1;
  while ((data[idEnd] ?? 0) >= 0x80) idEnd++;
  return hasAt(data, idEnd + 1, VERSION_START) ? featureLevelOf(clusterVersionIn(entry)) : 0;
}

function hasAt(data: Uint8Array, start: number, expected: Uint8Array): boolean {
  for (let i = 0; i < expected.length; i++) if (data[start + i] !== expected[i]) return false;
  return true;
}
