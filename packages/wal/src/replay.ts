// Replays WAL records into raft's initial state: entries, the last hard state and the metadata. An entry that
// repeats an index replaces the earlier entry and all entries after it. The writer's invariants are verified
// again here.

import { EntryType } from "@kv/raft";
import { EMPTY_HARD_STATE } from "@kv/raft/internal";
import type { Entry, HardState } from "@kv/raft";
import { messageOf } from "@kv/shared/error-message";
import type { Decoder } from "./decoder.ts";
import { WalError } from "./errors.ts";
import {
  decodeEntryRecord,
  decodeFormat,
  decodeMetadata,
  decodeSnapshotPosition,
  decodeStateRecord,
  MAX_FORMAT,
  RecordType,
} from "./record.ts";
import type { SnapshotPosition, WalMetadata } from "./record.ts";

/**
 * The content of a WAL after a snapshot. `entries` is consecutive and starts at the snapshot's index + 1.
 * Entry data is a view of the segment buffers.
 */
export interface LogContent {
  readonly metadata: WalMetadata;
  readonly hardState: HardState;
  readonly entries: Entry[];
  /** The data format, if it is above 1. See `Wal.raiseFormat`. */
  readonly format?: number;
}

/** Accumulates and validates the records of all segments. */
export class Replay {
  readonly entries: Entry[] = [];
  /** The last hard state read, unadjusted, or null if there was none. */
  hardState: HardState | null = null;
  /** The data of the metadata record, which must be equal in all segments. Null until it is read. */
  metadataBytes: Uint8Array | null = null;
  /** Whether the record of the starting snapshot has been seen. */
  hasSnapshotRecord = false;
  /** The highest data format that a record has declared. */
  format = 1;

  readonly #at: SnapshotPosition;
  /** The position before `entries`: the snapshot, or the last entry removed by `takeSettled`. */
  #before: SnapshotPosition;
  #metadata: WalMetadata | null = null;
  /** The number of records read from the current segment. */
  #position = 0;
  /** The commit index before the latest state record. Entries up to this index are never overwritten. */
  #committedBefore = 0;
  /** The index of the last entry that was skipped as overwritten. */
  #passedIndex = 0;
  /** The last index written so far, even if it precedes the snapshot. */
  #writtenIndex = 0;
  /**
   * A later snapshot that does not match the entries, so it came from a leader. The member may have crashed
   * before applying it.
   */
  #received: SnapshotPosition | null = null;

  constructor(at: SnapshotPosition) {
    this.#at = at;
    this.#before = at;
  }

  /** The index of the last entry, or of the snapshot if no entry follows it. */
  get lastIndex(): number {
    return this.#before.index + this.entries.length;
  }

  /**
   * Removes and returns the entries that can no longer be overwritten, so that a long WAL need not fit in
   * memory.
   */
  takeSettled(): Entry[] {
    const count = Math.min(this.#committedBefore - this.#before.index, this.entries.length);
    const settled = count > 0 ? this.entries.splice(0, count) : [];
    this.#before = settled.at(-1) ?? this.#before;
    return settled;
  }

  /**
   * The entries, from a received snapshot's index on, that survived because a crash preceded its
   * installation.
   */
  get spared(): readonly Entry[] {
    const received = this.#received;
    if (received === null || received.index <= (this.hardState?.commit ?? 0)) return [];
    return this.entries.slice(received.index - this.#before.index - 1);
  }

  /** Must be called before the records of each segment. */
  beginSegment(): void {
    this.#position = 0;
  }

  /** Whether the current segment has its header records (CRC and metadata). */
  get isSegmentOpened(): boolean {
    return this.#position >= 2;
  }

  /**
   * Consumes the decoder's current record. `segment` is used in errors.
   *
   * @throws {WalError} If the record is invalid at this position.
   */
  take(decoder: Decoder, segment: string): void {
    const at = { segment, offset: decoder.offset };
    const position = this.#position++;
    const type = decoder.type;
    if (
      (type === RecordType.Crc) !== (position === 0) ||
      (type === RecordType.Metadata) !== (position === 1)
    ) {
      throw new WalError("E_DAMAGED", `record ${position} of a segment cannot be of type ${type}`, { at });
    }
    if (type === RecordType.Crc) return;
    try {
      if (type === RecordType.Entry) {
        const { bytes, dataStart, dataEnd } = decoder;
        this.#takeEntry(expectDecoded(decodeEntryRecord(bytes, dataStart, dataEnd), "an entry"));
      } else this.#takeData(type, decoder.data());
    } catch (cause) {
      const code = cause instanceof WalError ? cause.code : "E_DAMAGED";
      throw new WalError(code, messageOf(cause), { at, cause });
    }
  }

  /**
   * Returns the replayed content.
   *
   * @throws {WalError} `E_METADATA` if there is no metadata, `E_COMMIT` if committed entries are missing.
   */
  finish(): LogContent {
    if (this.#metadata === null) throw new WalError("E_METADATA", "the log has no metadata record");
    return {
      metadata: this.#metadata,
      hardState: this.#finishedHardState(),
      entries: this.entries,
      ...(this.format > 1 ? { format: this.format } : {}),
    };
  }

  #takeData(type: Exclude<RecordType, typeof RecordType.Entry>, data: Uint8Array): void {
    switch (type) {
      case RecordType.Metadata:
        this.#takeMetadata(data);
        return;
      case RecordType.State:
        this.#takeState(expectDecoded(decodeStateRecord(data), "a hard state"));
        return;
      case RecordType.Snapshot:
        this.#takeSnapshot(decodeSnapshotPosition(data));
        return;
      case RecordType.Format:
        this.format = Math.max(this.format, expectDecoded(decodeFormat(data), "a data format"));
        if (this.format <= MAX_FORMAT) return;
        throw new WalError("E_LAYOUT", `data format ${this.format} requires a newer version of this program`);
      case RecordType.Crc:
        return;
    }
  }

  #takeMetadata(data: Uint8Array): void {
    const metadata = expectDecoded(decodeMetadata(data), "metadata");
    if (this.metadataBytes !== null && Buffer.compare(this.metadataBytes, data) !== 0) {
      throw new WalError("E_METADATA", "wal: conflicting metadata found");
    }
    this.metadataBytes = data;
    this.#metadata = metadata;
  }

  #takeEntry(entry: Entry): void {
    // The CRC does not cover the record type, and a hard state of term 2 decodes as such an entry at its
    // commit index.
    if (entry.data === null && entry.type === EntryType.ConfChangeV2 && entry.index <= this.#writtenIndex) {
      throw new WalError("E_DAMAGED", "the record is not an entry");
    }
    this.#writtenIndex = entry.index;
    const received = this.#received;
    if (received !== null && entry.index === received.index + 1 && entry.term >= received.term)
      throw missingSnapshotError(received);
    this.#received = null;
    if (entry.index <= this.#at.index) {
      // The snapshot covers this entry, but the entry still overwrites all later ones.
      if (this.#before === this.#at) this.entries.length = 0;
      this.#passedIndex = 0;
      return;
    }
    if (this.#wasReplaced(entry)) {
      this.entries.length = 0;
      this.#passedIndex = entry.index;
      return;
    }
    const offset = entry.index - this.#before.index - 1;
    if (offset > this.entries.length) {
      throw new WalError("E_GAP", `entry ${entry.index} follows entry ${this.lastIndex}`);
    }
    if (offset < this.entries.length && entry.index <= this.#committedBefore) {
      throw new WalError("E_GAP", `entry ${entry.index} replaces one that was committed`);
    }
    const previousTerm = offset === 0 ? this.#before.term : this.entries[offset - 1]!.term;
    if (entry.term < previousTerm) {
      throw new WalError(
        "E_DAMAGED",
        `entry ${entry.index} of term ${entry.term} follows term ${previousTerm}`,
      );
    }
    this.entries.length = offset;
    this.entries.push(entry);
  }

  /**
   * Reports whether an entry belongs to a suffix that a new leader overwrote at or before the snapshot's
   * index. Terms never decrease within a log, so an entry with a lower term than the snapshot's is stale. So
   * are the entries appended to it, whatever their terms.
   */
  #wasReplaced({ index, term }: Entry): boolean {
    if (this.#before !== this.#at || this.#committedBefore > this.#at.index) return false;
    return term < this.#at.term || (index <= this.#passedIndex + 1 && index > this.lastIndex + 1);
  }

  #takeState(state: HardState): void {
    const previous = this.hardState;
    if (previous !== null && state.term < previous.term) {
      throw new WalError("E_DAMAGED", `hard state of term ${state.term} follows term ${previous.term}`);
    }
    const received = this.#received;
    if (received !== null && state.commit >= received.index) {
      // A forced new cluster commits its own last entry instead, which is allowed.
      if (state.commit === received.index || state.commit > this.lastIndex)
        throw missingSnapshotError(received);
    }
    this.#committedBefore = previous?.commit ?? 0;
    this.hardState = state;
  }

  #takeSnapshot(position: SnapshotPosition): void {
    this.#writtenIndex = Math.max(this.#writtenIndex, position.index);
    if (position.index > this.#before.index) this.#takeLaterSnapshot(position);
    if (position.index !== this.#at.index) return;
    if (position.term !== this.#at.term) {
      const message = `wal: snapshot mismatch: index ${position.index} has term ${position.term}, not ${this.#at.term}`;
      throw new WalError("E_SNAPSHOT_MISMATCH", message);
    }
    this.hasSnapshotRecord = true;
  }

  #takeLaterSnapshot(position: SnapshotPosition): void {
    if (this.entries[position.index - this.#before.index - 1]?.term === position.term) return;
    // Some etcd 3 releases write the hard state before the snapshot record.
    if ((this.hardState?.commit ?? 0) >= position.index) throw missingSnapshotError(position);
    this.#received = position;
  }

  /** Returns the hard state for a truncated WAL, with the commit index capped at the last entry. */
  shortenedHardState(): HardState {
    const state = this.#reachedHardState();
    return state.commit <= this.lastIndex ? state : { ...state, commit: this.lastIndex };
  }

  #reachedHardState(): HardState {
    const { index, term } = this.#at;
    let state = this.hardState ?? EMPTY_HARD_STATE;
    // The member may have crashed between saving a received snapshot and the next hard state. The snapshot
    // implies that its term was reached, with no vote cast, and that its index is committed.
    if (state.term < term) state = { ...EMPTY_HARD_STATE, term, commit: state.commit };
    if (state.commit < index) state = { ...state, commit: index };
    return state;
  }

  #finishedHardState(): HardState {
    const { index } = this.#at;
    const state = this.#reachedHardState();
    if (state.commit <= this.lastIndex) return state;
    throw new WalError(
      "E_COMMIT",
      `state.commit ${state.commit} is out of range [${index}, ${this.lastIndex}]`,
    );
  }
}

/**
 * Returns the error for a missing received snapshot. Entries before it may be a deposed leader's uncommitted
 * ones.
 */
function missingSnapshotError({ index }: SnapshotPosition): WalError {
  return new WalError("E_GAP", `the WAL requires a received snapshot of entry ${index}`);
}

function expectDecoded<T>(value: T | null, what: string): T {
  if (value === null) throw new WalError("E_DAMAGED", `the record is not ${what}`);
  return value;
}
