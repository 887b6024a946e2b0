// Validates the transactions and lease grants of the v3 API, and reads them locally or proposes them as V3 entries.
// Hot path.

import { retainedLimitBytes, processLimits } from "@kv/http/internal/memory";
import { assert } from "@kv/shared/assert";
import {
  forEachTxn,
  heldKeys,
  operationsOf,
  visitedKeys,
  type Compare,
  type DeleteRangeRequest,
  type FlatTxn,
  type FlatTxnResponse,
  type KeyRange,
  type RangeRequest,
  type RequestOp,
} from "@kv/store/internal";
import { compactionFloor } from "../api/compaction-floor.ts";
import type { RequestContext } from "../api/server-api.ts";
import type { V3Service } from "../api/v3-api.ts";
import { checkTxn, checkWriteSize, LEASE_TTL } from "../entries/v3/v3-limits.ts";
import {
  newV3Request,
  solePutOf,
  type V3Grant,
  type V3Outcome,
  type V3Request,
} from "../entries/v3/v3-request.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../errors/v3-error.ts";
import { nextIteration } from "../scheduling/time-slicing.ts";
import { cancelledError, isCancelled } from "./cancellation.ts";
import { tooManyLeases } from "./lease-errors.ts";
import { V3_LEVEL } from "../config/feature-level.ts";
import { awaitFeatureLevel, randomLeaseId, type TxnProposerDeps } from "./txn-proposer.ts";
import { NO_CALLER } from "./access-guards.ts";

/**
 * The most keys that the comparisons and reads of a transaction may visit, besides its largest range. Without a limit,
 * a few kilobytes that name all keys 128 times would block every member.
 */
const VISITED_KEYS_MAX = 250_000;

/** A read may also visit the keys that its transaction puts. Only a raised `--max-txn-ops` allows this many pairs. */
const PUT_READ_PAIRS_MAX = 2_048 ** 2;

/** Counting more keys can take a slice of work. */
export const QUICKLY_COUNTED_KEYS = 16_384;

/** How often a read of the current revision starts again because the change log could not follow the writes. */
const READ_ATTEMPTS_MAX = 4;

/** A member's v3 API. */
export class V3Proposer implements V3Service {
  readonly keys: V3Service["keys"];
  readonly limits: V3Service["limits"];
  readonly #deps: TxnProposerDeps;
  readonly #processLimits = processLimits();

  constructor(deps: TxnProposerDeps, limits: V3Service["limits"]) {
    this.limits = limits;
    this.#deps = deps;
    this.keys = deps.store.flat;
  }

  get spareHeapBytes(): number {
    const { treeBytes, historyBytes } = this.#deps.store;
    return retainedLimitBytes(this.#processLimits, treeBytes + historyBytes);
  }

  async read(txn: FlatTxn, context?: RequestContext, pause?: () => Promise<void>): Promise<FlatTxnResponse> {
    checkTxn(txn, this.limits());
    if (!this.#isAvailable) await awaitFeatureLevel(this.#deps.server, V3_LEVEL, context);
    const only = txn.compare.length + txn.success.length === 1 ? txn.success[0]?.requestRange : undefined;
    // A read barrier releases many reads together.
    if (only?.rangeEnd !== "" || only.revision > 0) await pause?.();
    if (only === undefined) await inSlices(this.#checkCost(txn), context, pause);
    const { store } = this.#deps;
    const floor = only?.revision === 0 ? 0 : compactionFloor(store);
    for (let attempt = 1; attempt <= READ_ATTEMPTS_MAX; attempt++) {
      const reading = inSlices(store.flat.read(txn, floor), context, pause);
      const result = reading instanceof Promise ? await reading : reading;
      if (
        result !== "compacted" ||
        operationsOf(txn).some(({ requestRange }) => (requestRange?.revision ?? 0) > 0)
      )
        return responseIn(result);
    }
    throw etcdV3Error("too-many-requests");
  }

  async commit(txn: FlatTxn, user: string | null, context?: RequestContext): Promise<FlatTxnResponse> {
    checkTxn(txn, this.limits());
    checkWriteSize(txn, this.limits());
    const request = newV3Request({ txn, user: userOf(user) });
    const checking = solePutOf(request) ? undefined : inSlices(this.#checkCost(txn), context);
    if (checking instanceof Promise) await checking;
    return responseIn(await this.#propose(request, context));
  }

  async grant(
    request: V3Grant,
    owner: string | null,
    context?: RequestContext,
  ): ReturnType<V3Service["grant"]> {
    const { store, budget, random } = this.#deps;
    if (request.ttl > LEASE_TTL.max) throw etcdV3Error("ttl-too-large");
    const id = request.id ?? randomLeaseId(random, true);
    if (store.leases.size >= budget.leaseLimit) throw tooManyLeases(budget.leaseLimit, store.index);
    const grant = { id, ttl: Math.max(request.ttl, LEASE_TTL.min), keptDepth: request.keptDepth };
    const outcome = effectOf(await this.#propose(newV3Request({ grant, user: userOf(owner) }), context));
    assert("lease" in outcome, "a grant returns a lease");
    return outcome;
  }

  /** Whether `awaitFeatureLevel` would neither wait nor throw. */
  get #isAvailable(): boolean {
    const { readiness, featureLevel } = this.#deps.server;
    return readiness.isReady && featureLevel >= V3_LEVEL;
  }

  #propose(request: V3Request, context?: RequestContext): Promise<V3Outcome> {
    const { server, proposals } = this.#deps;
    if (this.#isAvailable) return proposals.propose(request, context ?? NO_CALLER);
    return awaitFeatureLevel(server, V3_LEVEL, context).then(() =>
      proposals.propose(request, context ?? NO_CALLER),
    );
  }

  /** Counting also sorts the large directories at the ends of each range, which applying would do without a pause. */
  *#checkCost(txn: FlatTxn): Generator<void, void, void> {
    const ranges: (Compare | RangeRequest | DeleteRangeRequest)[] = [];
    let [putCount, readCount] = [0, 0];
    forEachTxn(txn, ({ compare, success, failure }) => {
      ranges.push(...compare);
      for (const { requestPut, requestRange, requestDeleteRange } of [...success, ...failure]) {
        if (requestPut) putCount++;
        if (requestRange?.rangeEnd) readCount++;
        const range = requestRange ?? requestDeleteRange;
        if (range !== undefined) ranges.push(range);
      }
    });
    if (putCount * readCount > PUT_READ_PAIRS_MAX) throw tooManyKeys();
    const results = new Map<KeyRange | undefined, number>();
    let [total, largest, sliceCount] = [0, 0, 0];
    for (const range of ranges) {
      if (range.rangeEnd === "") continue;
      const count = yield* this.keys.count(range);
      if ((sliceCount += count) > QUICKLY_COUNTED_KEYS && ranges.length > 1) {
        sliceCount = 0;
        yield;
      }
      if ("limit" in range) results.set(range, heldKeys(range, count));
      else if ("prevKv" in range && range.prevKv) results.set(range, count);
      // Overlapping deletes visit each key only once.
      const cost = "limit" in range ? visitedKeys(range, count) : "prevKv" in range ? 0 : count;
      [total, largest] = [total + cost, Math.max(largest, cost)];
    }
    if (total - largest > VISITED_KEYS_MAX) throw tooManyKeys(`${total}`);
    if (results.size > 1 && resultKeysOf(txn, results) > this.#deps.store.flat.resultKeysMax)
      throw tooManyKeys();
  }
}

/** Returns the keys in the results of the larger branch. */
function resultKeysOf(txn: FlatTxn, results: ReadonlyMap<KeyRange | undefined, number>): number {
  const countOf = ({ requestTxn, requestRange, requestDeleteRange }: RequestOp): number =>
    requestTxn ? resultKeysOf(requestTxn, results) : (results.get(requestRange ?? requestDeleteRange) ?? 0);
  return Math.max(
    ...[txn.success, txn.failure].map((branch) => branch.reduce((sum, op) => sum + countOf(op), 0)),
  );
}

function tooManyKeys(amount: string = "too many"): V3Error {
  const text = `kv: the ranges of the transaction have ${amount} keys; read them with separate requests`;
  return new V3Error(GrpcStatus.InvalidArgument, text);
}

/** Like `runSliced`, but stops when the caller has gone. It returns synchronously if one slice is enough. */
function inSlices<T>(
  slices: Generator<void, T, void>,
  context?: RequestContext,
  pause: () => Promise<void> = nextIteration,
): T | Promise<T> {
  const step = slices.next();
  return step.done === true ? step.value : laterSlices(slices, context, pause);
}

async function laterSlices<T>(
  slices: Generator<void, T, void>,
  context: RequestContext | undefined,
  pause: () => Promise<void>,
): Promise<T> {
  for (;;) {
    await pause();
    if (context !== undefined && isCancelled(context)) throw cancelledError();
    const step = slices.next();
    if (step.done === true) return step.value;
  }
}

function userOf(name: string | null): V3Request["user"] {
  return name === null ? undefined : { name };
}

function effectOf(outcome: V3Outcome): Exclude<V3Outcome, string> {
  if (typeof outcome !== "string") return outcome;
  assert(outcome !== "guard-failed", "a write whose guards fail is admitted or authorized again");
  if (outcome === "result-too-large") throw tooManyKeys();
  throw etcdV3Error(outcome === "move-denied" ? "permission-denied" : outcome);
}

function responseIn(outcome: V3Outcome): FlatTxnResponse {
  const response = effectOf(outcome);
  assert("responses" in response, "a transaction returns responses");
  return response;
}
