// Maps tree rows to keys without listing every row, since there may be a million. Siblings between two open
// directories are contiguous, so a few runs describe the whole tree.

import type { Names } from "./names.ts";
import { nameOf, parentOf } from "./path.ts";

/** Consecutive rows that are children of one directory. */
export interface Run {
  readonly directory: string;
  /** A half-open range of positions in the directory's names. */
  readonly from: number;
  readonly to: number;
  /** 0 for children of the root. */
  readonly depth: number;
  /** The run's first row. */
  readonly start: number;
}

/** The rows of the visible tree. */
export class Layout {
  readonly runs: readonly Run[];
  readonly count: number;

  /**
   * `open` holds the expanded directories. `namesOf` returns undefined for a directory that is not loaded.
   */
  constructor(open: ReadonlySet<string>, namesOf: (key: string) => Names | undefined) {
    const runs: Run[] = [];
    const openIn = Map.groupBy(open, parentOf);
    let count = 0;
    const add = (directory: string, depth: number): void => {
      const names = namesOf(directory);
      if (names === undefined) return;
      const opened = (openIn.get(directory) ?? [])
        .filter((key) => key !== "" && names.isDirectory(nameOf(key)))
        .map((key) => ({ key, position: names.positionOf(nameOf(key)) }))
        .toSorted((a, b) => a.position - b.position);
      let from = 0;
      const run = (to: number): void => {
        if (to > from) runs.push({ directory, from, to, depth, start: count });
        count += to - from;
        from = to;
      };
      for (const { key, position } of opened) {
        run(position + 1);
        add(key, depth + 1);
      }
      run(names.count);
    };
    add("", 0);
    this.runs = runs;
    this.count = count;
  }

  /** Returns the run that contains a row. */
  runAt(row: number): Run | undefined {
    let start = 0;
    let end = this.runs.length;
    while (start < end) {
      const middle = (start + end) >>> 1;
      if ((this.runs[middle]?.start ?? 0) <= row) start = middle + 1;
      else end = middle;
    }
    const run = this.runs[start - 1];
    return run !== undefined && row < run.start + run.to - run.from ? run : undefined;
  }

  /** Returns the row of a directory's entry at `position`, or -1 if it is not visible. */
  rowOf(directory: string, position: number): number {
    const run = this.runs.find(
      (one) => one.directory === directory && position >= one.from && position < one.to,
    );
    return run === undefined ? -1 : run.start + position - run.from;
  }
}
