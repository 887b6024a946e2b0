// Keeps the last revisions of a history, for `history`, and determines which of them a rollback can undo.

import type { Collector } from "./sources/from-cluster.ts";
import type { HistoryVisitor, Revision } from "./past.ts";

/** Bounds the memory for a history from a member's files if the user gives no limit. */
const REVISIONS_MAX = 100_000;

type Item = { readonly start: number } | { readonly revision: Revision; readonly unixMs: number | null };

/** Visits a history, and passes its end on later. */
export class RecentRevisions implements Collector {
  readonly omitsMarks = true;
  readonly #limit: number | undefined;
  readonly #wantedCount: number;
  /** Whether a past state is the current one with all later revisions undone. A replay needs none of them. */
  readonly #leadsBack: boolean;
  #items: Item[] = [];
  /** The number of revisions, including those beyond the limit. */
  count = 0;

  /** The history suffices if it has `wantedCount` revisions, or starts at the beginning. */
  constructor(limit: number | undefined, wantedCount: number, leadsBack: boolean) {
    this.#limit = limit;
    this.#wantedCount = wantedCount;
    this.#leadsBack = leadsBack;
  }

  /** Whether revisions were dropped because of the limit. */
  get isCut(): boolean {
    return this.count > this.#keptCount;
  }

  /** The lowest index to which this source can roll back. */
  get reach(): number {
    if (!this.#leadsBack) return 0;
    const gap = this.#items.findLast((item) => "start" in item)?.start ?? 0;
    let reach = gap;
    for (const item of this.#items)
      for (const { index, before, removal } of "revision" in item ? item.revision.changes : [])
        if (removal?.contents === null && before?.expires !== true) reach = Math.max(reach, index);
    return reach;
  }

  readonly onStart = (start: number): void => {
    const last = this.#items.at(-1);
    if (last !== undefined && "start" in last) this.#items.pop();
    this.#items.push({ start });
  };

  readonly onRevision = (revision: Revision, unixMs: number | null): void => {
    this.#items.push({ revision, unixMs });
    if (++this.count % this.#keptCount === 0) this.#cut();
  };

  readonly shortfall = (): string | null => {
    this.#cut();
    const [first] = this.#items;
    const start = first !== undefined && "start" in first ? first.start : 0;
    const isPartial = this.#items.some((item) => "revision" in item && item.revision.isPartial);
    if (this.reach > start) return "the change log is incomplete";
    if (start === 0 || (this.count >= this.#wantedCount && !(isPartial && this.count <= this.#wantedCount)))
      return null;
    return `the history starts after index ${start}`;
  };

  replay(visitor: HistoryVisitor): void {
    this.#cut();
    for (const item of this.#items) {
      if ("start" in item) visitor.onStart(item.start);
      else visitor.onRevision(item.revision, item.unixMs);
    }
  }

  get #keptCount(): number {
    return this.#limit ?? (this.#leadsBack ? Number.POSITIVE_INFINITY : REVISIONS_MAX);
  }

  #cut(): void {
    let count = 0;
    const at = this.#items.findLastIndex((item) => "revision" in item && ++count > this.#keptCount);
    const [dropped, next] = [this.#items[at], this.#items[at + 1]];
    if (dropped === undefined || !("revision" in dropped)) return;
    const start = next !== undefined && "start" in next ? [] : [{ start: dropped.revision.index }];
    this.#items = [...start, ...this.#items.slice(at + 1)];
  }
}
