// Finds the change that `--change` names, and what has happened to its keys since.

import { CandidateReader, shortfallOf } from "./candidate.ts";
import type { Candidate, LaterWrite } from "./candidate.ts";
import type { Collector } from "./from-cluster.ts";
import { fileOf, hasFile, isSameVersion } from "./net-changes.ts";
import type { Revision } from "./past.ts";
import { isSingleStep } from "./revisions.ts";

/** Visits a history, and keeps one change. */
export class NamedChange implements Collector {
  readonly wantsUnnamed = true;
  readonly reader: CandidateReader;
  /** The last later write of each key of the change. */
  readonly laterWrites: Map<string, LaterWrite> = new Map();
  /** The change, even if the source lacks a part of it. */
  found: Candidate | undefined;
  readonly #index: number;
  #start = 0;

  /** `index` names a change by any of its writes. */
  constructor(root: string, hasMoves: boolean, index: number) {
    this.reader = new CandidateReader(root, hasMoves);
    this.#index = index;
  }

  /** A gap may hide a later write, which the undo would overwrite. */
  readonly onStart = (index: number): void => {
    this.#start = index;
    this.found = undefined;
  };

  readonly onRevision = (revision: Revision, unixMs: number | null): void => {
    if (this.found === undefined) {
      if (revision.index === this.#index || revision.changes.some(({ index }) => index === this.#index))
        this.found = this.reader.read(revision, unixMs);
      return;
    }
    const mayBeUndo = revision.runDirectory !== undefined || isSingleStep(revision, "files");
    // A run is visited after the writes that other clients made between its steps.
    const indexes = new Map(revision.changes.map(({ key, index }) => [key, index]));
    for (const [key, { before, after }] of this.reader.read(revision, unixMs).changes) {
      const change = this.found.changes.get(key);
      if (change === undefined) continue;
      const hasEnded = before?.expires === true && after === null && revision.runDirectory === undefined;
      // A directory comes and goes with the keys below it, so only an undo's change of it counts.
      const isSame =
        mayBeUndo && !hasFile(change)
          ? isSameVersion(before, after)
          : isSameVersion(fileOf(before), fileOf(after));
      if (hasEnded || isSame) continue;
      const index = indexes.get(key) ?? revision.index;
      if (index > (this.laterWrites.get(key)?.index ?? 0)) this.laterWrites.set(key, { index, mayBeUndo });
    }
  };

  readonly shortfall = (): string | null => {
    if (this.found !== undefined) return shortfallOf(this.found);
    return this.#start === 0 || this.#start < this.#index
      ? null
      : `the history starts after index ${this.#start}`;
  };
}
