// Where a log is being written: the open segment, the encoder that carries the running crc, and what
// the next save has to fit to: entries without a gap, and nothing committed is replaced or missing. The same is
// checked in replay.ts after reading.

import { NONE } from "@kv/raft";
import type { Entry, HardState } from "@kv/raft";
import { assert, assertBytes } from "./assert.ts";
import type { Encoder } from "./encoder.ts";
import { isWhole } from "./record.ts";
import type { SnapshotPosition } from "./record.ts";
import type { SegmentFile } from "./segment-file.ts";

/** The end of a log that is open for writing. */
export class LogEnd {
  file: SegmentFile;
  readonly encoder: Encoder;
  /** The data of the metadata record, repeated in every segment. */
  readonly metadata: Uint8Array;
  /** The last hard state in the log. */
  hardState: HardState;
  /** Index of the last entry, or of a later snapshot record. */
  lastIndex: number;
  /** Term of the last entry; 0 where a snapshot stands for it. */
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

  /** @throws {WalError} `E_ASSERT` when raft may not have asked for this save. */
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
          isWhole(entry) && Number.isInteger(entry.term),
          "an entry has a term from 1 on, an EntryType, and data if it is a ConfChange",
        );
        assert(entry.term >= term, "the term of entries does not go back");
        if (entry.data !== null) assertBytes(entry.data);
        term = entry.term;
      }
      lastIndex = first.index + entries.length - 1;
    }
    if (hardState === null || hardState.term === 0) return;
    const previous = this.hardState;
    assert(hardState.term >= previous.term, "the term does not go back");
    if (hardState.term === previous.term && previous.vote !== NONE) {
      assert(hardState.vote === previous.vote, "a vote is not changed within its term");
    }
    assert(hardState.commit <= lastIndex, "only entries in the log are committed");
  }

  /** To be called when the save is written. */
  noteSave(hardState: HardState | null, entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last !== undefined) {
      this.lastIndex = last.index;
      this.#lastTerm = last.term;
    }
    if (hardState !== null && hardState.term > 0) this.hardState = hardState;
  }

  /** To be called when the record of a snapshot is written. */
  noteSnapshot(index: number): void {
    if (index < this.lastIndex) return;
    this.lastIndex = index;
    this.#lastTerm = 0; // the entry that was there may have been of a later term, and is replaced
  }

  /** Syncs, says that all is well, and closes the file; nothing may have failed before. */
  async close(): Promise<void> {
    const { encoder, file } = this;
    await file.datasync();
    if (this.hardState.term > 0) {
      encoder.putCleanMark(this.hardState);
      await file.append(encoder.take());
      await file.datasync();
    }
    await file.close();
  }
}
