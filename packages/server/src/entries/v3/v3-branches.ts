// Lists the possible outcomes of a v3 transaction for the admission gate.

import type { Store } from "@kv/store";
import { operationsOf, valuePathIn } from "@kv/store/internal";
import type { FlatTxn, RequestOp, StoredValue } from "@kv/store/internal";
import type { Branch, Change } from "../changes.ts";
import { contentBytes, escapeBytes } from "../write-cost.ts";

/** Nested transactions multiply the outcomes. Beyond this many, one counts with all its puts and none of its deletes. */
const OUTCOMES_MAX = 8;

export function flatBranchesOf(txn: FlatTxn, store: Store): Branch[] {
  return outcomesOf(txn).map((operations) => branchOf(operations, store));
}

/** Returns the operations of each outcome. Only a nested transaction with too many outcomes remains among them. */
function outcomesOf({ compare, success, failure }: FlatTxn): (readonly RequestOp[])[] {
  return compare.length === 0 ? expand(success) : [...expand(success), ...expand(failure)];
}

function expand(operations: readonly RequestOp[]): (readonly RequestOp[])[] {
  if (operations.every(({ requestTxn }) => requestTxn === undefined)) return [operations];
  let outcomes: RequestOp[][] = [[]];
  for (const operation of operations) {
    const nested = operation.requestTxn && outcomesOf(operation.requestTxn);
    const tails = nested && outcomes.length * nested.length <= OUTCOMES_MAX ? nested : [[operation]];
    // Copying the outcomes for every operation would take quadratic time.
    if (tails.length === 1) for (const head of outcomes) for (const one of tails[0]!) head.push(one);
    else outcomes = outcomes.flatMap((head) => tails.map((tail) => [...head, ...tail]));
  }
  return outcomes;
}

function branchOf(operations: readonly RequestOp[], { flat }: Store): Branch {
  const deletedRanges = operations.filter((op) => op.requestDeleteRange).map((op) => op.requestDeleteRange!);
  const changes = new Map<string, Change>();
  // Of two writes to one path, the larger counts.
  const add = (op: Change["op"], path: string, value: StoredValue | null): void => {
    const known = changes.get(path);
    changes.set(path, {
      op,
      path,
      value: known !== undefined && contentBytes(known.value) >= contentBytes(value) ? known.value : value,
      escapeBytes: Math.max(known?.escapeBytes ?? 0, typeof value === "string" ? escapeBytes(value) : 0),
    });
  };
  const addPut = (op: Change["op"], { requestPut: put }: RequestOp): void => {
    if (put === undefined) return;
    const { path, movedPath } = flat.locate(put.key);
    if (!put.ignoreValue) add(op, path, put.value);
    // An earlier delete can make this put create its key again.
    else if (deletedRanges.length > 0) add("may-set", path, "");
    // A move adds about as much as a directory with the new name of the file.
    if (movedPath !== null && !put.ignoreValue) add("may-set", valuePathIn(movedPath), null);
  };
  for (const operation of operations) {
    if (operation.requestTxn === undefined) addPut("set", operation);
    else for (const nested of operationsOf(operation.requestTxn)) addPut("may-set", nested);
  }
  return { changes: [...changes.values()], deletedRanges };
}
