// Reads a range as of one revision, in slices while writes continue. Hot path.
//
// A key that has not changed since the revision is read from the tree. Before each slice, the reader follows the change
// log, which gives the earlier state of all other keys. It skips the events of other ranges, and the updates after its page.

import { assert } from "@kv/shared/assert";
import type { LogQuery } from "../history/change-index.ts";
import type { ChangeLog } from "../history/change-log.ts";
import { namesOfKeys, namesTouching } from "../history/names.ts";
import type { Rules } from "../preconditions.ts";
import { RevisionGroup } from "./key-changes.ts";
import { keyValueOf, resultKeyOf } from "./key-values.ts";
import {
  boundsOf,
  countKeys,
  fileOf,
  sliceBudget,
  spansIn,
  walkKeys,
  type Budget,
  type Visitor,
} from "./key-walk.ts";
import { findQuietKeys } from "./quiet-keys.ts";
import type { KeyRange, KeyValue, RangeRequest, RangeResponse } from "./requests.ts";
import { createRevisionOf, modRevisionOf } from "../key-space/revisions.ts";
import type { Bounds } from "../key-space/bounds.ts";
import { passes, Selection, shown } from "./selection.ts";

/** The number of events and changes that are followed between two pauses. */
const SLICE_ITEMS = 2_048;

/** Visits all keys of a range without a pause. */
export function visitRange(rules: Rules, range: KeyRange, visitor: Visitor): void {
  if (range.rangeEnd !== "") {
    walkKeys(spansIn(rules, boundsOf(range)), { left: Number.POSITIVE_INFINITY }, visitor);
    return;
  }
  const file = fileOf(rules, range.key);
  if (file !== null) visitor.file(range.key, file, "", range.key);
}

/**
 * Reads a range at `revision`, and yields after each slice. The response has the revision `headerRevision`.
 *
 * If `log` is null, it reads the tree as it is, and the caller must not let it change.
 */
export function* readRange(
  rules: Rules,
  log: ChangeLog | null,
  request: RangeRequest,
  revision: number,
  headerRevision: number,
): Generator<void, RangeResponse | "compacted", void> {
  const header = { revision: headerRevision };
  const sole = request.rangeEnd === "" ? fileOf(rules, request.key) : null;
  const isUnchanged =
    sole !== null && modRevisionOf(sole) <= revision && revision + 1 >= (log?.startIndex ?? 0);
  if (request.rangeEnd === "" && (log === null || revision === rules.index || isUnchanged)) {
    const kv = sole && keyValueOf(request.key, sole);
    const kvs = kv === null || request.countOnly || !passes(kv, request) ? [] : [shown(kv, request)];
    return { header, kvs, more: false, count: kv === null ? 0 : 1 };
  }
  const bounds = boundsOf(request);
  const selection = new Selection(request);
  const keyCount = request.countOnly ? 0 : selection.decidingCount;
  // Finding the end of the page costs as much as following that many events.
  const to =
    rules.index - revision > keyCount && log !== null
      ? endOfPage(rules, bounds, revision, keyCount)
      : bounds.to;
  const past = new PastKeys(bounds, to, revision, request.countOnly ? null : selection);
  let position = 0;
  let count: number | null = null;
  for (let from: string | null = bounds.from; ; yield) {
    if (log !== null && !(yield* past.follow(rules, log))) return "compacted";
    const budget: Budget = log === null ? { left: Number.POSITIVE_INFINITY } : sliceBudget();
    if (count === null) {
      const liveCount = countKeys(spansIn(rules, bounds), budget);
      if (liveCount === null) continue;
      count = liveCount - past.growth;
    }
    if (request.countOnly) return { header, kvs: [], more: false, count };
    const run: KeyValue[] = [];
    const file: Visitor["file"] = (_, node, prefix, name) => {
      if (modRevisionOf(node) <= revision) run.push(resultKeyOf(prefix, name, node, position++));
      return selection.needsMore(run.length);
    };
    from = walkKeys(spansIn(rules, { from, to }), budget, { file });
    selection.add(run.splice(0), true);
    if (from === null) break;
    yield* selection.trim();
  }
  const { kvs, more } = yield* selection.finish();
  assert(kvs.length + Number(more) <= count, "the count of a range includes every key that it returns");
  return { header, kvs, more, count };
}

/** Returns a key before which the range had at least `keyCount` keys at a revision, or the range's end if one slice finds none. */
function endOfPage(rules: Rules, bounds: Bounds, revision: number, keyCount: number): string | null {
  if (keyCount === 0) return bounds.from;
  let [end, leftCount] = [bounds.to, keyCount];
  const file: Visitor["file"] = (key, node) => {
    if (createRevisionOf(node) <= revision && --leftCount === 0) end = `${key}\0`;
    return leftCount > 0;
  };
  const budget = sliceBudget();
  if (keyCount < budget.left) walkKeys(spansIn(rules, bounds), budget, { file });
  return end;
}

/** Finds the earlier state of the keys in a range that have changed since a revision. */
class PastKeys {
  /** The number of keys created since the revision, less the number deleted. */
  growth = 0;
  readonly #bounds: Bounds;
  /** The keys from here on are only counted. */
  readonly #pageEnd: string | null;
  #query: LogQuery | null = null;
  readonly #revision: number;
  /** Null if the read only counts. */
  readonly #selection: Selection | null;
  readonly #found: KeyValue[] = [];
  #through: number;
  /** The events and changes since the last pause. */
  #work = 0;

  constructor(bounds: Bounds, pageEnd: string | null, revision: number, selection: Selection | null) {
    this.#pageEnd = pageEnd;
    this.#bounds = bounds;
    this.#revision = this.#through = revision;
    this.#selection = selection;
  }

  /** Follows the log to its end. Returns false if it lacks a change. */
  *follow(rules: Rules, log: ChangeLog): Generator<void, boolean, void> {
    while (this.#through < rules.index) {
      const [from, { index }] = [this.#through + 1, rules];
      if (from < log.startIndex) {
        if (yield* this.#skipEvicted(rules, log)) continue;
        return false;
      }
      const range = log.nextRange((this.#query ??= this.#newQuery()), from, index);
      this.#through = range.from - 1;
      this.#work += range.work;
      if (range.from <= range.through && !(yield* this.#addThrough(log, range.through))) return false;
      if (this.#through < index && this.#work >= SLICE_ITEMS) yield* this.#pause();
    }
    this.#selection?.add(this.#found.splice(0), false);
    return true;
  }

  #newQuery(): LogQuery {
    const bounds = this.#bounds;
    const names = namesTouching({ from: bounds.from, to: this.#pageEnd });
    return this.#pageEnd === bounds.to ? { names } : { names, counted: namesOfKeys(bounds) };
  }

  /** Follows the log through the revision `last`, or until a pause. Returns false if it lacks a change. */
  *#addThrough(log: ChangeLog, last: number): Generator<void, boolean, void> {
    const from = this.#through + 1;
    for (const group of RevisionGroup.from(log, from)) {
      const outcome = yield* this.#add(group);
      if (outcome === "lost") return false;
      if (outcome === "paused" || this.#work >= SLICE_ITEMS || this.#through >= last) break;
    }
    return this.#through >= from;
  }

  *#pause(): Generator<void, void, void> {
    this.#selection?.add(this.#found.splice(0), false);
    this.#work = 0;
    if (this.#selection !== null) yield* this.#selection.trim();
    yield;
  }

  /** Moves into the log. Returns false if the range may have changed on the way. */
  *#skipEvicted(rules: Rules, log: ChangeLog): Generator<void, boolean, void> {
    const search = findQuietKeys(rules, log, this.#bounds, this.#through);
    let step = search.next();
    for (let count = 0; step.done !== true; step = search.next()) {
      if ((count += step.value) < SLICE_ITEMS) continue;
      count = 0;
      yield;
    }
    if (step.value.after > this.#through) return false;
    this.#through = step.value.through;
    return true;
  }

  /** After `paused`, the log may have changed. */
  *#add(group: RevisionGroup): Generator<void, "added" | "paused" | "lost", void> {
    this.#work += group.revision - this.#through;
    this.#through = group.revision;
    let outcome: "added" | "paused" = "added";
    for (const changes = group.changes(this.#bounds); ;) {
      const { done, value } = changes.next();
      if (done === true) return value ? outcome : "lost";
      if (value === null) {
        outcome = "paused";
        yield* this.#pause();
        continue;
      }
      const { kv, prevKv, isDelete } = value;
      // Only a key's first change has a previous state that old.
      if (this.#selection !== null && prevKv !== null && prevKv.modRevision <= this.#revision)
        this.#found.push(prevKv);
      if (isDelete) this.growth--;
      else if (kv.version === 1) this.growth++;
      this.#work++;
    }
  }
}
