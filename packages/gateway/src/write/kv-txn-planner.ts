// Translates a /kv/ transaction into one etcd transaction. Its checks and reads are evaluated on the mirror, and
// the compares verify that etcd is still in that state. A failure is confirmed in the same way, without changes.

import { KvError, KvErrorCode } from "@kv/server/internal/txn";
import { EtcdError, textToBytes } from "@kv/store";
import { findOverlap } from "@kv/store/internal";
import type { Store, Transaction, TxnFailure, TxnResult, TxnWrite } from "@kv/store";
import { directoryMarker, parentOf } from "../cache/revision-snapshot.ts";
import type { Change, Compare, TxnRequest } from "../etcd/messages.ts";
import { absent, exists, notModifiedAfter, put, removeExcept } from "../etcd/txn.ts";
import { KEYS_ROOT } from "../layout.ts";
import { replaysTransactions } from "../registry-entry.ts";
import { parseLeaseId } from "./lease-ids.ts";
import { encodeRecords } from "./operation-record.ts";
import { ReadSet, type PlanDeps } from "./read-set.ts";
import { inOrderPath } from "./txn-planner.ts";

/** A transaction whose paths are clean. */
export type KvTxn = Omit<Transaction, "time">;

/** An etcd transaction, and the client's result if its compares hold. */
export interface KvPlan extends TxnRequest {
  /** The result of the checks and reads, or the failure. */
  readonly result: TxnResult;
  readonly steps: readonly Step[];
}

/** A valid write. An append's path includes its name. */
interface Step extends TxnWrite {
  /** What the write replaces or deletes. */
  readonly target: "file" | "directory" | null;
}

const ACTIONS = { set: "set", append: "create", delete: "delete" } as const;

/**
 * Plans a transaction at the mirror's `revision`. `leases` has the lease for each TTL. Appends are named after
 * the following revisions.
 */
export function planKvTxn(
  deps: PlanDeps,
  txn: KvTxn,
  revision: number,
  leases: ReadonlyMap<number, bigint>,
): KvPlan {
  const { store, offset } = deps.mirror;
  const readSet = new ReadSet(deps);
  for (const path of txn.reads) readSet.add(path, "content");
  for (const { path, value, modifiedIndex, createdIndex } of txn.checks)
    readSet.add(path, (value ?? modifiedIndex ?? createdIndex) === null ? "existence" : "content");
  const result = store.transact({ ...txn, writes: [], time: 0n });
  let index = revision + offset;
  const writes = txn.writes.map((write) =>
    write.op === "append" ? { ...write, path: inOrderPath(write.path, ++index) } : write,
  );
  const steps = result.failure ?? validate(store, writes, readSet);
  if (!Array.isArray(steps)) {
    const compares = readSet.compares(revision);
    return { compares, changes: [], result: { ...result, failure: steps }, steps: [] };
  }
  const own = translate(deps, steps.filter(hasEffect), revision, leases);
  const compares = [...own.compares, ...readSet.compares(revision)];
  return { compares, changes: own.changes, result, steps };
}

/** Returns false for the deletion of a missing key. */
export function hasEffect({ op, target }: Step): boolean {
  return op !== "delete" || target !== null;
}

/** Applies the store's rules to each write. A write that follows a recursive delete meets an empty subtree. */
function validate(store: Store, writes: readonly TxnWrite[], readSet: ReadSet): Step[] | TxnFailure {
  // A generated name may collide with another write.
  const overlap = findOverlap(
    writes.map((write) => (write.op === "append" ? { ...write, op: "set" } : write)),
  );
  if (overlap !== null) return overlap;
  const steps: Step[] = [];
  for (const [position, write] of writes.entries()) {
    const { op, path, lease, recursive } = write;
    if (op !== "delete" && lease !== null) {
      // A set may keep the lease that a v3 client has given its key. No other lease is usable.
      readSet.add(path, "content");
      if (store.peekNode(path)?.lease !== lease)
        return { part: "write", position, reason: "lease-not-found" };
    }
    if (deletionOf(path, steps) !== undefined) {
      steps.push({ ...write, target: null });
      continue;
    }
    const node = store.peekNode(path);
    readSet.add(path, "existence");
    try {
      if (op === "set") store.rules.checkSet(path, { refresh: false });
      else if (op === "append") store.rules.checkCreate(path);
      else if (node !== null) store.rules.checkDelete(path, { dir: false, recursive });
    } catch (reason) {
      if (!(reason instanceof EtcdError)) throw reason;
      return { part: "write", position, reason };
    }
    steps.push({ ...write, target: node && (node.children === null ? "file" : "directory") });
  }
  return steps;
}

/** Returns the step that deletes `path` or one of its ancestors. */
function deletionOf(path: string, steps: readonly Step[]): Step | undefined {
  return steps.find(
    (step) => step.op === "delete" && hasEffect(step) && `${path}/`.startsWith(`${step.path}/`),
  );
}

/** Returns the changes for the steps, and the compares for the directories that they write to. */
function translate(
  deps: PlanDeps,
  steps: readonly Step[],
  revision: number,
  leases: ReadonlyMap<number, bigint>,
): TxnRequest {
  if (steps.length === 0) return { compares: [], changes: [] };
  const { mirror, layout } = deps;
  const { compares, puts } = markParents(deps, steps);
  const appends = steps.filter(({ op }) => op === "append");
  for (const directory of new Set(appends.map(({ path }) => parentOf(path)))) {
    compares.push(notModifiedAfter(layout.order(directory), revision));
    puts.push(put(layout.order(directory), new Uint8Array()));
  }
  for (const { op, path, value, ttl, lease } of steps) {
    if (op === "delete") continue;
    // An older mirror infers the operations from the changed keys, and would keep the deleted directory.
    const isRecreated = deletionOf(path, steps)?.target === "directory";
    if (isRecreated && ![...mirror.controlKeys.gateways.values()].every(replaysTransactions))
      throw new KvError(KvErrorCode.Unsupported, "replacing a directory; upgrade all gateways first");
    puts.push(
      put(layout.file(path), textToBytes(value), lease === null ? leases.get(ttl) : parseLeaseId(lease)),
    );
  }
  const written = puts.map(({ key }) => key).toSorted((a, b) => Buffer.compare(a, b));
  const deletes = steps.flatMap(({ op, path, target }) => {
    if (op !== "delete") return [];
    const keys =
      target === "file"
        ? [layout.file(path), layout.change(path)]
        : [
            layout.filesBelow(path),
            layout.changesBelow(path),
            layout.directoriesFrom(path),
            layout.order(path),
            layout.ordersBelow(path),
          ];
    return keys.flatMap((range) => removeExcept(range, written));
  });
  // Mirrors infer the deletion of files without leases. A full etcd accepts only such pure deletes.
  if (steps.every(({ op, path, target }) => op === "delete" && target === "file" && !mirror.hasLease(path)))
    return { compares, changes: deletes };
  const records = steps.map(({ op, path, target }) => {
    return { action: ACTIONS[op], path, dir: target === "directory", refresh: false, created: 0 };
  });
  return { compares, changes: [...deletes, ...puts, put(layout.operation, encodeRecords(records))] };
}

/** Writes the markers that the ancestors of new files lack. The read set covers missing and deleted ancestors. */
function markParents(
  { mirror, layout }: PlanDeps,
  steps: readonly Step[],
): { compares: Compare[]; puts: Change[] } {
  const compares: Compare[] = [];
  const puts: Change[] = [];
  const visited = new Set([KEYS_ROOT]);
  for (const { path, target } of steps) {
    if (target !== null) continue;
    for (let parent = parentOf(path); !visited.has(parent); parent = parentOf(parent)) {
      visited.add(parent);
      const marker = layout.directory(parent);
      if (mirror.store.peekNode(parent) !== null && deletionOf(parent, steps) === undefined) {
        if (!mirror.isUnmarked(parent)) {
          compares.push(exists(marker));
          break;
        }
        compares.push(absent(marker));
        if (!mirror.hidesFile(parent)) compares.push(absent(layout.file(parent)));
      }
      puts.push(put(marker, directoryMarker(0n)));
    }
  }
  return { compares, puts };
}
