// The visible files of the keys namespace as etcd 3's flat, ordered key space. It requires feature level 2.

import { assert } from "@kv/shared/assert";
import type { Search } from "../history/quiet-span.ts";
import type { Journal } from "../journal.ts";
import { pathOf } from "../node.ts";
import type { Now } from "../node-extern.ts";
import type { Rules } from "../preconditions.ts";
import { GroupWriter, targetOf } from "./group-writer.ts";
import { RevisionGroup } from "./key-changes.ts";
import { KEYS_ROOT } from "../key-space/key-mapping.ts";
import type { Bounds } from "../key-space/bounds.ts";
import { keyValueOf } from "./key-values.ts";
import { boundsOf, countKeys, fileOf, sliceBudget, spansIn, type Budget } from "./key-walk.ts";
import { findQuietKeys, hasLostDelete, type QuietKeys } from "./quiet-keys.ts";
import { readRange, visitRange } from "./range-reader.ts";
import type { FlatFailure, FlatTxn, FlatTxnResponse, KeyRange, KeyValue, ResponseOp } from "./requests.ts";
import { chooseBranch, findFailure, operationsIn, type Branch } from "./txn-planner.ts";
import { TxnWriter } from "./txn-writer.ts";

export interface ApplyOptions {
  /** Whether a put may attach its key to a lease. */
  readonly mayAttach: (lease: string) => boolean;
  /** If false, the response lacks the results of reads. */
  readonly wantsResults: boolean;
}

/** A method that returns a generator yields after each slice of work, and the store may change in between. */
export class FlatKeys {
  /** A transaction reads no further range once its results have more keys than this. */
  resultKeysMax: number = Number.POSITIVE_INFINITY;
  readonly #rules: Rules;
  readonly #journal: Journal;
  readonly #now: Now;

  constructor(rules: Rules, journal: Journal, now: Now) {
    this.#rules = rules;
    this.#journal = journal;
    this.#now = now;
  }

  /** The number of keys. */
  get size(): number {
    return this.#rules.tree.look(KEYS_ROOT)?.children?.totalKeys ?? 0;
  }

  get(key: string): KeyValue | null {
    const file = fileOf(this.#rules, key);
    return file && keyValueOf(key, file);
  }

  /** Returns the store path at which a put would write a key, and that of the file that it would move. */
  locate(key: string): { readonly path: string; readonly movedPath: string | null } {
    const { path, obstacle } = targetOf(this.#rules.tree, key);
    return { path, movedPath: obstacle && pathOf(obstacle) };
  }

  /** Visits the store path of each key in a range, without a pause, until `visit` returns false. */
  visitPaths(range: KeyRange, visit: (path: string) => boolean): void {
    visitRange(this.#rules, range, { file: (_, file) => visit(pathOf(file)) });
  }

  *count(range: KeyRange): Generator<void, number, void> {
    if (range.rangeEnd === "") return fileOf(this.#rules, range.key) === null ? 0 : 1;
    for (; ; yield) {
      const count = countKeys(spansIn(this.#rules, boundsOf(range)), sliceBudget());
      if (count !== null) return count;
    }
  }

  /**
   * Executes a transaction without writes, at the revision at which it starts. A read of that revision too fails with
   * `compacted` if the change log loses a change to its range between two slices. So does a read of a revision below `floor`.
   */
  *read(txn: FlatTxn, floor: number = 0): Generator<void, FlatTxnResponse | FlatFailure, void> {
    const { index: revision } = this.#rules;
    const branch = chooseBranch(this.#rules, txn);
    for (const { requestRange } of operationsIn(branch)) {
      const at = requestRange?.revision ?? 0;
      if (at > revision) return "future-revision";
      if (at > 0 && at < floor) return "compacted";
    }
    const responses = yield* this.#readBranch(branch, revision, { left: this.resultKeysMax });
    return typeof responses === "string"
      ? responses
      : { header: { revision }, succeeded: branch.succeeded, responses };
  }

  /** Applies a transaction as one revision, or returns why it has no effect. */
  apply(txn: FlatTxn, { mayAttach, wantsResults }: ApplyOptions): FlatTxnResponse | FlatFailure {
    const rules = this.#rules;
    const branch = chooseBranch(rules, txn);
    return (
      findFailure(rules, branch, mayAttach) ??
      new TxnWriter(
        rules,
        new GroupWriter(rules, this.#journal, this.#now),
        wantsResults ? this.resultKeysMax : -1,
      ).execute(branch)
    );
  }

  /** Yields the groups from a revision on, which must be at least `ChangeLog.startIndex`. Do not write meanwhile. */
  groupsFrom(revision: number): Generator<RevisionGroup, void, void> {
    return RevisionGroup.from(this.#journal.changes, revision);
  }

  /** See `findQuietKeys`. */
  findQuiet(bounds: Bounds, since: number): Search<QuietKeys> {
    return findQuietKeys(this.#rules, this.#journal.changes, bounds, since);
  }

  /** See `hasLostDelete` in quiet-keys.ts. */
  hasLostDelete(bounds: Bounds, since: number): boolean {
    return hasLostDelete(this.#rules, this.#journal.changes, bounds, since);
  }

  *#readBranch(
    { steps }: Branch,
    revision: number,
    keys: Budget,
  ): Generator<void, ResponseOp[] | FlatFailure, void> {
    const responses: ResponseOp[] = [];
    for (const step of steps) {
      if ("steps" in step) {
        const nested = yield* this.#readBranch(step, revision, keys);
        if (typeof nested === "string") return nested;
        responses.push({
          responseTxn: { header: { revision: 0 }, succeeded: step.succeeded, responses: nested },
        });
      } else if (step.requestRange) {
        if (keys.left < 0) return "result-too-large";
        const request = step.requestRange;
        const at = request.revision > 0 ? request.revision : revision;
        const responseRange = yield* readRange(this.#rules, this.#journal.changes, request, at, revision);
        if (responseRange === "compacted") return responseRange;
        keys.left -= responseRange.kvs.length;
        responses.push({ responseRange });
        if (steps.length > 1 && (request.rangeEnd !== "" || at < revision)) yield;
      } else assert(!step.requestPut && !step.requestDeleteRange, "a local read writes nothing");
    }
    return responses;
  }
}
