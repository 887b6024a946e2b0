// Tracks the append position of a WAL and validates each save: entries must be consecutive, and committed
// entries must be neither missing nor overwritten. replay.ts checks the same invariants on read.

import { NONE } from "@kv/raft";
import type { Entry, HardState } from "@kv/raft";
import { assert, assertBytes } from "./assert.ts";
import type { Encoder } from "./encoder.ts";
import { isValidEntry } from "./record.ts";
import type { SnapshotPosition } from "./record.ts";
import type { SegmentFile } from "./segment-file.ts";

/** The open segment and encoder of a WAL, and the state of its last save. */
export class WalWriter {
  file: SegmentFile;
  readonly encoder: Encoder;
  /** The data of the metadata record, which is repeated in every segment. */
  readonly metadata: Uint8Array;
  /** The data format. Above 1, its record is repeated in every segment. */
  format = 1;
  /** Whether writes begin with sync markers. Once it is set, every segment has a durable marker before its zeros. */
  hasSyncMarkers = false;
  /** The last hard state written. */
  hardState: HardState;
  /** The index of the last entry, or of a later snapshot record. */
  lastIndex: number;
  /** The term of the last entry, or 0 if a snapshot has replaced it. */
  #lastTerm: number;

  constructor(
    file: SegmentFile,
    encoder: Encoder,
    metadata: Uint8Array,
    hardState: HardState,
    last: SnapshotPosition,
  ) {
    this.file = file;
    this.encoder = encoder;
    this.metadata = metadata;
    this.hardState = hardState;
    this.lastIndex = last.index;
    this.#lastTerm = last.term;
  }

  /** Returns the encoder for the next write, which already holds a deferred save, or a sync marker if one is due. */
  beginWrite(): Encoder {
    const { encoder, file } = this;
    if (this.hasSyncMarkers && file.isSynced && encoder.isEmpty)
      encoder.putSyncMarker(this.format, file.sizeBytes);
    return encoder;
  }

  /** Returns the first records of the next segment. */
  takeSegmentHeader(): Uint8Array {
    const { encoder } = this;
    encoder.putCrc();
    encoder.putMetadata(this.metadata);
    encoder.putFormat(this.format);
    if (this.hardState.term > 0) encoder.putState(this.hardState);
    if (this.hasSyncMarkers) encoder.putSyncMarker(this.format, 0);
    return encoder.take();
  }

  /** @throws {WalError} `E_ASSERT` if the save violates a raft invariant. */
  checkSave(hardState: HardState | null, entries: readonly Entry[]): void {
    const first = entries[0];
    let lastIndex = this.lastIndex;
    if (first !== undefined) {
      assert(first.index <= lastIndex + 1, "entries follow the log without a gap");
      assert(first.index > this.hardState.commit, "committed entries are not replaced");
      let term = first.index > lastIndex ? this.#lastTerm : 0;
      for (let i = 0; i < entries.length; i++) {
        const entry = entries[i]!;
        assert(entry.index === first.index + i, "entries are consecutive");
        assert(
          isValidEntry(entry) && Number.isInteger(entry.term),
          "an entry has a term from 1 on, an EntryType, and data if it is a ConfChange",
        );
        assert(entry.term >= term, "the term of entries never decreases");
        if (entry.data !== null) assertBytes(entry.data);
        term = entry.term;
      }
      lastIndex = first.index + entries.length - 1;
    }
    if (hardState === null || hardState.term === 0) return;
    const previous = this.hardState;
    assert(hardState.term >= previous.term, "the term never decreases");
    if (hardState.term === previous.term && previous.vote !== NONE) {
      assert(hardState.vote === previous.vote, "a vote is not changed within its term");
    }
    assert(hardState.commit <= lastIndex, "only entries in the log are committed");
  }

  /** Records a completed save. */
  noteSave(hardState: HardState | null, entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last !== undefined) {
      this.lastIndex = last.index;
      this.#lastTerm = last.term;
    }
    if (hardState !== null && hardState.term > 0) this.hardState = hardState;
  }

  /** Records that a snapshot record was written. */
  noteSnapshot(index: number): void {
    if (index < this.lastIndex) return;
    this.lastIndex = index;
    this.#lastTerm = 0; // the replaced entry may have had a higher term
  }

  /** Writes a deferred save, unless another write has included it. */
  async flush(): Promise<void> {
    if (!this.encoder.isEmpty) await this.file.append(this.encoder.take());
  }

  /** Fsyncs, writes the clean-shutdown marker and closes the file. Do not call this after a failure. */
  async close(): Promise<void> {
    const { file } = this;
    await this.flush();
    await file.dropZeros();
    await file.datasync();
    if (this.hardState.term > 0) {
      const encoder = this.beginWrite();
      encoder.putCleanMarker(this.hardState);
      await file.append(encoder.take());
      await file.datasync();
    }
    await file.close();
  }
}
