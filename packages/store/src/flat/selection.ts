// Filters, sorts and limits the keys of a range as etcd does. With a limit, it holds few keys beyond it.

import { compareText } from "@kv/shared/byte-strings";
import { compareValues, type StoredValue } from "../binary-value.ts";
import { SortedRuns, sortInSlices } from "../sorted-runs.ts";
import { SortOrder, SortTarget, type KeyValue, type RangeRequest, type RangeResponse } from "./requests.ts";

/** The number of keys that are merged between two pauses. */
const SLICE_KEYS = 2_048;

/** The result of one read. It owns the keys that are added to it. */
export class Selection {
  readonly #request: RangeRequest;
  readonly #limit: number;
  /** Whether the limit applies in key order. As in etcd, that includes a sort target without a sort order. */
  readonly #isLimitedByKey: boolean;
  readonly #order: Order;
  readonly #runs: KeyValue[][] = [];
  #liveCount = 0;
  #heldCount = 0;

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

  /** The number of keys, in key order, that decide the result. Infinity if any key of the range may be in it. */
  get decidingCount(): number {
    return this.#isLimitedByKey ? this.#limit + 1 : Number.POSITIVE_INFINITY;
  }

  /** Adds keys from the tree, which are in key order, or earlier states of keys. A key may be added repeatedly. */
  add(kvs: KeyValue[], isLive: boolean): void {
    if (isLive) this.#liveCount += kvs.length;
    let run = hasFilter(this.#request) ? kvs.filter((kv) => passes(kv, this.#request)) : kvs;
    if (run.length === 0) return;
    if (!isLive || this.#order !== byKey) run.sort(this.#order);
    if (!isLive) run = run.filter(({ key }, at, all) => key !== all[at - 1]?.key);
    if (run.length > this.#limit + 1) run = run.slice(0, this.#limit + 1);
    const last = this.#runs.at(-1);
    if (last === undefined || this.#order(last.at(-1)!, run[0]!) >= 0) this.#runs.push(run);
    else for (const kv of run) last.push(kv);
    this.#heldCount += run.length;
  }

  /** Drops the keys beyond the limit, once there are as many as within it. Call it before a pause. */
  *trim(): Generator<void, void, void> {
    if (this.#heldCount <= 2 * (this.#limit + 1)) return;
    const kvs = yield* this.#merge();
    this.#runs.push(kvs);
    this.#heldCount = kvs.length;
  }

  *finish(): Generator<void, Pick<RangeResponse, "kvs" | "more">, void> {
    const isMerged = this.#runs.length <= 1 && this.#heldCount <= this.#limit + 1;
    const kvs = isMerged ? (this.#runs[0] ?? []) : yield* this.#merge();
    const order = orderOf(this.#request);
    if (order !== this.#order) yield* sortInSlices(kvs, order);
    const more = kvs.length > this.#limit;
    if (more) kvs.pop();
    if (this.#request.keysOnly) for (const kv of kvs) shown(kv, this.#request);
    return { kvs, more };
  }

  /** A key that changed after it was read is in two runs. */
  *#merge(): Generator<void, KeyValue[], void> {
    const runs = new SortedRuns(this.#order);
    for (const run of this.#runs.splice(0)) runs.add(run);
    const kvs: KeyValue[] = [];
    for (let kv = runs.next(); kv !== null && kvs.length <= this.#limit; kv = runs.next())
      if (kv.key !== kvs.at(-1)?.key && kvs.push(kv) % SLICE_KEYS === 0) yield;
    return kvs;
  }
}

type Order = (a: KeyValue, b: KeyValue) => number;

const byKey: Order = (a, b) => compareText(a.key, b.key);

const ORDERS: Readonly<Record<number, Order>> = {
  [SortTarget.VERSION]: (a, b) => a.version - b.version,
  [SortTarget.CREATE]: (a, b) => a.createRevision - b.createRevision,
  [SortTarget.MOD]: (a, b) => a.modRevision - b.modRevision,
  [SortTarget.VALUE]: (a, b) => compareValues(a.value, b.value),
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

export function passes({ modRevision, createRevision }: KeyValue, request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (
    modRevision >= minModRevision &&
    createRevision >= minCreateRevision &&
    (maxModRevision === 0 || modRevision <= maxModRevision) &&
    (maxCreateRevision === 0 || createRevision <= maxCreateRevision)
  );
}

/** Removes the value in place, if the request wants only keys. */
export function shown(kv: KeyValue & { value: StoredValue }, { keysOnly }: RangeRequest): KeyValue {
  if (keysOnly) kv.value = "";
  return kv;
}

/** Returns the most keys that a read of a range with `count` keys visits. */
export function visitedKeys(request: RangeRequest, count: number): number {
  if (request.countOnly) return 0;
  return new Selection(request).needsMore(count) ? count : request.limit + 1;
}

/** Returns the most keys that a read of a range with `count` keys holds during a pause, and in its result. */
export function heldKeys({ countOnly, limit }: RangeRequest, count: number): number {
  return countOnly ? 0 : Math.min(count, limit > 0 ? 2 * (limit + 1) : count);
}
