// Remembers roughly when the store reached each index, so that the console can show ages. Nodes carry no timestamps,
// but the leader's SYNC entries do. Older ranges are merged, so a year takes a few hundred of them.

import type { IndexAges } from "../api/status-api.ts";

/** A merged range lasts at most this fraction of its age. */
const PRECISION = 0.05;
/** The number of new ranges between two merges. */
const MERGE_INTERVAL = 64;

/** The indexes after the previous range, up to `through`, were written between two Unix times. */
interface Range {
  readonly through: number;
  /** `-Infinity` for the indexes before the first record. */
  readonly startMs: number;
  readonly endMs: number;
}

/** Maps store indexes to times. It is local to a member, and starts with the WAL entries that it replays. */
export class IndexTimes {
  #ranges: Range[] = [];
  #lastMs = Number.NEGATIVE_INFINITY;
  #addedCount = 0;

  /** Records the store index at a Unix time. */
  record(etcdIndex: number, timeMs: number): void {
    if (etcdIndex > (this.#ranges.at(-1)?.through ?? -1)) {
      this.#ranges.push({ through: etcdIndex, startMs: Math.min(this.#lastMs, timeMs), endMs: timeMs });
      if (++this.#addedCount % MERGE_INTERVAL === 0) this.#merge(timeMs);
    }
    this.#lastMs = timeMs;
  }

  /** Returns the ages at a Unix time. */
  ages(nowMs: number): IndexAges {
    return this.#ranges.map(({ through, startMs, endMs }) => [
      through,
      Math.max(0, nowMs - endMs),
      Number.isFinite(startMs) ? Math.max(0, nowMs - startMs) : null,
    ]);
  }

  #merge(nowMs: number): void {
    const merged: Range[] = [];
    for (const range of this.#ranges) {
      const last = merged.at(-1);
      // The differences are absolute, because a leader's clock can step back.
      if (
        last !== undefined &&
        Math.abs(range.endMs - last.startMs) <= Math.abs(nowMs - range.endMs) * PRECISION
      )
        merged[merged.length - 1] = { ...range, startMs: last.startMs };
      else merged.push(range);
    }
    this.#ranges = merged;
  }
}
