// Reads a range as of one revision, in slices while writes continue. Hot path.
//
// A key that has not changed since the revision is read from the tree. Before each slice, the reader follows the change
// log, which gives the earlier state of all other keys.

import { assert } from "../assert.ts";
import { compareText } from "../byte-strings.ts";
import type { ChangeLog } from "../history/change-log.ts";
import type { StoreNode } from "../node.ts";
import type { Rules } from "../preconditions.ts";
import { SortedRuns } from "../sorted-runs.ts";
import { keyValueOf, RevisionGroup } from "./key-changes.ts";
import {
  boundsOf,
  countKeys,
  fileOf,
  sliceBudget,
  spansIn,
  walkKeys,
  type Bounds,
  type Budget,
  type Visitor,
} from "./key-walk.ts";
import { findQuietKeys } from "./quiet-keys.ts";
import {
  SortOrder,
  SortTarget,
  type KeyRange,
  type KeyValue,
  type RangeRequest,
  type RangeResponse,
} from "./requests.ts";
import { modRevisionOf } from "./revisions.ts";

/** The number of events that are followed, or of keys that are merged, between two pauses. */
const SLICE_ITEMS = 2_048;

/** Visits all keys of a range without a pause. */
export function visitRange(rules: Rules, range: KeyRange, visitor: Visitor): void {
  if (range.rangeEnd !== "") {
    walkKeys(spansIn(rules, boundsOf(range)), { left: Number.POSITIVE_INFINITY }, visitor);
    return;
  }
  const file = fileOf(rules, range.key);
  if (file !== null) visitor.file(range.key, file);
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
  if (request.rangeEnd === "" && (log === null || revision === rules.index)) {
    const file = fileOf(rules, request.key);
    const kv = file && keyValueOf(request.key, file);
    const kvs = kv === null || request.countOnly || !passes(kv, request) ? [] : [shown(kv, request)];
    return { header, kvs, more: false, count: kv === null ? 0 : 1 };
  }
  const bounds = boundsOf(request);
  const past = new PastKeys(bounds, revision);
  const selection = new Selection(request);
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
    const file = (key: string, node: StoreNode): boolean => {
      if (modRevisionOf(node) <= revision) run.push(keyValueOf(key, node));
      return selection.needsMore(run.length);
    };
    from = walkKeys(spansIn(rules, { from, to: bounds.to }), budget, { file });
    selection.add(run, true);
    if (from === null) break;
  }
  const earlier = [...past.keys.values()].filter((kv) => kv !== null);
  for (let at = 0; at < earlier.length; at += SLICE_ITEMS) {
    if (at > 0) yield;
    selection.add(earlier.slice(at, at + SLICE_ITEMS), false);
  }
  const { kvs, more } = yield* selection.finish();
  assert(kvs.length + Number(more) <= count, "the count of a range includes every key that it returns");
  return { header, kvs, more, count };
}

/** The keys of a range that have changed since a revision. */
class PastKeys {
  /** The state of each key at the revision, or null if it did not exist. */
  readonly keys = new Map<string, KeyValue | null>();
  /** The number of keys created since the revision, less the number deleted. */
  growth = 0;
  readonly #bounds: Bounds;
  #through: number;

  constructor(bounds: Bounds, revision: number) {
    this.#bounds = bounds;
    this.#through = revision;
  }

  /** Follows the log to its end. Returns false if it lacks a change. */
  *follow(rules: Rules, log: ChangeLog): Generator<void, boolean, void> {
    while (this.#through < rules.index) {
      if (this.#through + 1 < log.startIndex) {
        if (yield* this.#skipEvicted(rules, log)) continue;
        return false;
      }
      const groups: RevisionGroup[] = [];
      for (const group of RevisionGroup.from(log, this.#through + 1)) {
        groups.push(group);
        if (group.revision - this.#through >= SLICE_ITEMS) break;
      }
      if (groups.length === 0) return false;
      for (const group of groups) if (!(yield* this.#add(group))) return false;
      if (this.#through < rules.index) yield;
    }
    return true;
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

  *#add(group: RevisionGroup): Generator<void, boolean, void> {
    this.#through = group.revision;
    for (const changes = group.changes(this.#bounds); ;) {
      const { done, value } = changes.next();
      if (done === true) return value;
      if (value === null) yield;
      else {
        const { kv, prevKv, isDelete } = value;
        if (!this.keys.has(kv.key)) this.keys.set(kv.key, prevKv);
        if (isDelete) this.growth--;
        else if (kv.version === 1) this.growth++;
      }
    }
  }
}

/** Filters, sorts and limits the keys of a range as etcd does. */
class Selection {
  readonly #request: RangeRequest;
  readonly #limit: number;
  /** Whether the limit applies in key order. As in etcd, that includes a sort target without a sort order. */
  readonly #isLimitedByKey: boolean;
  readonly #order: Order;
  readonly #runs: KeyValue[][] = [];
  #liveCount = 0;

  constructor(request: RangeRequest) {
    const { limit, sortOrder, sortTarget } = request;
    const isAscending = sortOrder === SortOrder.ASCEND && sortTarget === SortTarget.KEY;
    this.#request = request;
    this.#limit = limit > 0 ? limit : Number.POSITIVE_INFINITY;
    this.#isLimitedByKey = (sortOrder === SortOrder.NONE || isAscending) && !hasFilter(request);
    this.#order = this.#isLimitedByKey && limit > 0 ? byKey : orderOf(request);
  }

  /** Reports whether a walk that has found `count` more keys has to continue. One extra key decides `more`. */
  needsMore(count: number): boolean {
    return !this.#isLimitedByKey || this.#liveCount + count <= this.#limit;
  }

  add(kvs: KeyValue[], isLive: boolean): void {
    if (isLive) this.#liveCount += kvs.length;
    const run = hasFilter(this.#request) ? kvs.filter((kv) => passes(kv, this.#request)) : kvs;
    if (!isLive || this.#order !== byKey) run.sort(this.#order);
    if (run.length > this.#limit + 1) run.length = this.#limit + 1;
    this.#runs.push(run);
  }

  *finish(): Generator<void, Pick<RangeResponse, "kvs" | "more">, void> {
    const kvs = this.#runs.length === 1 ? this.#runs[0]! : yield* this.#merge();
    const order = orderOf(this.#request);
    if (order !== this.#order) kvs.sort(order);
    const more = kvs.length > this.#limit;
    if (more) kvs.pop();
    return { kvs: this.#request.keysOnly ? kvs.map((kv) => shown(kv, this.#request)) : kvs, more };
  }

  /** A key that changed after it was read is in two runs. */
  *#merge(): Generator<void, KeyValue[], void> {
    const runs = new SortedRuns(this.#order);
    for (const run of this.#runs.splice(0)) runs.add(run);
    const kvs: KeyValue[] = [];
    for (let kv = runs.next(); kv !== null && kvs.length <= this.#limit; kv = runs.next())
      if (kv.key !== kvs.at(-1)?.key && kvs.push(kv) % SLICE_ITEMS === 0) yield;
    return kvs;
  }
}

type Order = (a: KeyValue, b: KeyValue) => number;

const byKey: Order = (a, b) => compareText(a.key, b.key);

const ORDERS: Readonly<Record<number, Order>> = {
  [SortTarget.VERSION]: (a, b) => a.version - b.version,
  [SortTarget.CREATE]: (a, b) => a.createRevision - b.createRevision,
  [SortTarget.MOD]: (a, b) => a.modRevision - b.modRevision,
  [SortTarget.VALUE]: (a, b) => compareText(a.value, b.value),
};

/** Ties are in ascending key order. */
function orderOf({ sortOrder, sortTarget }: RangeRequest): Order {
  const order = ORDERS[sortTarget] ?? byKey;
  if (sortOrder === SortOrder.DESCEND) return (a, b) => order(b, a) || byKey(a, b);
  return order === byKey ? byKey : (a, b) => order(a, b) || byKey(a, b);
}

function hasFilter(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return minModRevision !== 0 || maxModRevision !== 0 || minCreateRevision !== 0 || maxCreateRevision !== 0;
}

function passes({ modRevision, createRevision }: KeyValue, request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (
    modRevision >= minModRevision &&
    createRevision >= minCreateRevision &&
    (maxModRevision === 0 || modRevision <= maxModRevision) &&
    (maxCreateRevision === 0 || createRevision <= maxCreateRevision)
  );
}

function shown(kv: KeyValue, { keysOnly }: RangeRequest): KeyValue {
  return keysOnly ? { ...kv, value: "" } : kv;
}

/** Returns the most keys that a read of a range with `count` keys visits. */
export function visitedKeys(request: RangeRequest, count: number): number {
  if (request.countOnly) return 0;
  return new Selection(request).needsMore(count) ? count : request.limit + 1;
}
