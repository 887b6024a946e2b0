// Validates a transaction completely before the store applies any of it, so that no undo log is needed.
//
// Writes may not overlap, so each can be validated against the current tree. The exception is a write that follows a
// recursive delete at or above its path. It meets an empty subtree, where it cannot fail. Hot path.

import { ErrorCode, EtcdError } from "../errors.ts";
import type { StoreNode } from "../node.ts";
import { canonicalPath, inOrderName, isBelow } from "../path.ts";
import type { Rules } from "../preconditions.ts";
import { LEASE_LIMITS } from "./leases.ts";
import type { Transaction, TxnCheck, TxnFailure, TxnWrite } from "./transaction.ts";

/** The part of a write that decides whether it overlaps another. */
type Extent = Pick<TxnWrite, "op" | "path" | "recursive">;

/** A validated write. */
export interface Step extends Extent {
  readonly write: TxnWrite;
  /** The existing node that the write replaces or deletes. */
  readonly node: StoreNode | null;
  /** Null if the write deletes nothing. */
  readonly modifiedIndex: number | null;
}

/** Returns one step per write, with in-order names resolved, or the first failure. */
export function planTransaction(rules: Rules, { checks, writes }: Transaction): Step[] | TxnFailure {
  for (const [position, check] of checks.entries()) {
    const path = canonicalPath(check.path);
    if (holds(check, rules.tree.look(path))) continue;
    const reason = new EtcdError(ErrorCode.CompareFailed, path, rules.index);
    return { part: "check", position, reason };
  }
  const steps: Step[] = [];
  let index = rules.index;
  for (const write of writes) {
    const position = steps.length;
    if (write.op !== "delete" && write.lease !== null && !rules.tree.leases.usable(write.lease, write.owner))
      return { part: "write", position, reason: "lease-not-found" };
    try {
      const step = planWrite(rules, write, steps, index + 1);
      index = step.modifiedIndex ?? index;
      steps.push(step);
    } catch (reason) {
      if (!(reason instanceof EtcdError)) throw reason;
      return { part: "write", position, reason };
    }
  }
  return findLeaseOverflow(rules, steps) ?? steps;
}

/**
 * Returns the first write that overlaps an earlier one, or null. It needs no store, so it can reject a transaction
 * before it is proposed. A collision with a generated in-order name is found only by `Store.transact`.
 */
export function findOverlap(writes: readonly TxnWrite[]): TxnFailure | null {
  const earlier: Extent[] = [];
  for (const { op, path: rawPath, recursive } of writes) {
    const path = canonicalPath(rawPath);
    // No clean path has a component that starts with a slash, so this stands for any unused name.
    const extent = { op, path: op === "append" ? `${path}//${earlier.length}` : path, recursive };
    if (overlaps(extent.path, earlier))
      return { part: "write", position: earlier.length, reason: overlapError(path, 0) };
    earlier.push(extent);
  }
  return null;
}

function holds(check: TxnCheck, node: StoreNode | null): boolean {
  const { exists, value, modifiedIndex, createdIndex } = check;
  return (
    (exists === null || exists === (node !== null)) &&
    (value === null || (node?.children === null && node.value === value)) &&
    (modifiedIndex === null || node?.modifiedIndex === modifiedIndex) &&
    (createdIndex === null || node?.createdIndex === createdIndex)
  );
}

/** @throws {EtcdError} If the write would fail. */
function planWrite(rules: Rules, write: TxnWrite, earlier: readonly Step[], index: number): Step {
  const { op, recursive } = write;
  const path = canonicalPath(op === "append" ? `${write.path}/${inOrderName(index)}` : write.path);
  if (overlaps(path, earlier)) throw overlapError(write.path, rules.index);
  // A delete that finds nothing clears nothing: an ancestor of its path may be a file.
  const isCleared = earlier.some((step) => step.node !== null && clears(step, path));
  const node = isCleared ? null : targetOf(rules, write, path);
  return { op, path, recursive, write, node, modifiedIndex: op === "delete" && node === null ? null : index };
}

function targetOf(rules: Rules, { op, recursive }: TxnWrite, path: string): StoreNode | null {
  if (op === "set") return rules.placeToSet(path, { refresh: false }).node;
  if (op === "append") return rules.placeToCreate(path).node;
  return rules.tree.look(path) === null ? null : rules.nodeToDelete(path, { dir: false, recursive });
}

function overlaps(path: string, earlier: readonly Extent[]): boolean {
  for (const other of earlier) {
    const isRelated = other.path === path || isBelow(path, other.path) || isBelow(other.path, path);
    if (isRelated && !clears(other, path)) return true;
  }
  return false;
}

function clears({ op, recursive, path: cleared }: Extent, path: string): boolean {
  return op === "delete" && recursive && (path === cleared || isBelow(path, cleared));
}

function overlapError(path: string, index: number): EtcdError {
  return new EtcdError(ErrorCode.InvalidField, `${path} overlaps an earlier write`, index);
}

/** Returns the first write that takes a lease over its limit, counting the files that the transaction frees. */
function findLeaseOverflow({ tree }: Rules, steps: readonly Step[]): TxnFailure | null {
  const counts = new Map<string, number>();
  let freed: ReadonlySet<StoreNode | null> | null = null;
  for (const [position, { op, write }] of steps.entries()) {
    if (op === "delete" || write.lease === null) continue;
    let count = counts.get(write.lease);
    if (count === undefined) {
      const files = tree.leases.filesOf(write.lease);
      count = files.size;
      if (count + steps.length > LEASE_LIMITS.keys) {
        freed ??= new Set(steps.map(({ node }) => node));
        for (const file of files) if (isWithin(file, freed)) count--;
      }
    }
    if (count >= LEASE_LIMITS.keys) return { part: "write", position, reason: "too-many-keys" };
    counts.set(write.lease, count + 1);
  }
  return null;
}

function isWithin(file: StoreNode, subtrees: ReadonlySet<StoreNode | null>): boolean {
  for (let node: StoreNode | null = file; node !== null; node = node.parent)
    if (subtrees.has(node)) return true;
  return false;
}
