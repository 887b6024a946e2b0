// Executes writes: checks the preconditions, changes the tree, counts the operation and records its event.
// Hot path.

import { assert } from "@kv/shared/assert";
import { hasText } from "./binary-value.ts";
import type { Action, StoreEvent } from "./event.ts";
import { advanceRevisions, writeFile } from "./file-writer.ts";
import { GroupWriter } from "./flat/group-writer.ts";
import { keyOfStorePath } from "./key-space/key-mapping.ts";
import { fileOf } from "./flat/key-walk.ts";
import { revisionsOf, type Revisions } from "./key-space/revisions.ts";
import { pathOf, type StoreNode } from "./node.ts";
import { externOf, versionedExternOf, type NodeExtern, type Now } from "./node-extern.ts";
import type {
  CompareAndSwapOptions,
  Condition,
  CreateOptions,
  DeleteOptions,
  SetOptions,
  UpdateOptions,
} from "./options.ts";
import { canonicalPath, inOrderName } from "./path.ts";
import type { Rules } from "./preconditions.ts";
import { NANOS_PER_SECOND, type UnixNanos } from "./timestamp.ts";
import type { LeasedFile } from "./txn/leases.ts";
import { planTransaction, type Step } from "./txn/planner.ts";
import type { Transaction, TxnResult } from "./txn/transaction.ts";
import type { Journal } from "./journal.ts";

/** `set` and `create` treat expirations before this time (2000-01-01T00:00:00Z) as no TTL. */
const EARLIEST_EXPIRATION = 946_684_800_000_000_000n;

type Replaced = Revisions & { readonly lease: string | undefined; readonly isMove: boolean };

/** Implements the write methods of `Store`, which documents them. */
export class TreeWriter {
  readonly #rules: Rules;
  readonly #journal: Journal;
  readonly #now: Now;
  readonly #hasRevisions: () => boolean;

  constructor(rules: Rules, journal: Journal, now: Now, hasRevisions: () => boolean) {
    this.#hasRevisions = hasRevisions;
    this.#rules = rules;
    this.#journal = journal;
    this.#now = now;
  }

  set(rawPath: string, options: SetOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const { dir, refresh, lease } = options;
    const place = this.#rules.placeToSet(path, options);
    const old = place.node;

    const index = this.#rules.index + 1;
    const prevNode = old === null ? null : this.#shown(old, path);
    const value = refresh && old !== null ? old.stored : options.value;
    const expiration = permanentIfAncient(options.expiration);
    this.#rules.stats.setsSuccess++;
    const { tree } = this.#rules;
    if (dir && old !== null) tree.remove(old);
    const revision = this.#revision;
    const node = dir
      ? tree.add(place, path, { dir, value, expiration }, index)
      : writeFile(
          tree,
          {
            path,
            file: old,
            value,
            expiration,
            lease,
            index,
            revision,
            previous: prevNode,
            isUnchanged: refresh,
          },
          place,
        );
    return this.#journal.record("set", this.#shown(node, path), prevNode, refresh);
  }

  create(rawPath: string, options: CreateOptions): StoreEvent {
    const index = this.#rules.index + 1;
    const path = canonicalPath(options.unique ? `${rawPath}/${inOrderName(index)}` : rawPath);
    const place = this.#rules.placeToCreate(path);
    const { dir, value } = options;
    const expiration = permanentIfAncient(options.expiration);
    const node = this.#rules.tree.add(place, path, { dir, value, expiration }, index);
    if (!dir) advanceRevisions(node, { revision: this.#revision, previous: null, isUnchanged: false });
    this.#rules.stats.createSuccess++;
    return this.#journal.record("create", this.#shown(node, path), null, false);
  }

  update(rawPath: string, options: UpdateOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.#rules.nodeToUpdate(path, options);
    this.#rules.stats.updateSuccess++;
    return this.#overwrite("update", node, path, options);
  }

  compareAndSwap(rawPath: string, options: CompareAndSwapOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.#rules.nodeToSwap(path, options);
    this.#rules.stats.compareAndSwapSuccess++;
    return this.#overwrite("compareAndSwap", node, path, options);
  }

  delete(rawPath: string, options: DeleteOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.#rules.nodeToDelete(path, options);
    this.#rules.stats.deleteSuccess++;
    return this.#remove("delete", node, path);
  }

  compareAndDelete(rawPath: string, options: Condition): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.#rules.matching(path, options, "compareAndDeleteFail");
    this.#rules.stats.compareAndDeleteSuccess++;
    return this.#remove("compareAndDelete", node, path);
  }

  transact(txn: Transaction): TxnResult {
    const reads = txn.reads.map((rawPath) => {
      const path = canonicalPath(rawPath);
      const node = this.#rules.tree.look(path);
      return node === null ? null : externOf(node, path, this.#now);
    });
    const plan = planTransaction(this.#rules, txn, this.#hasRevisions());
    if (!Array.isArray(plan)) return { index: this.#rules.index, reads, writes: [], failure: plan };
    const steps = plan.filter(({ modifiedIndex }) => modifiedIndex !== null);
    const replaced = this.#replacedKeys(steps);
    this.#journal.applyGroup(steps, (step) => this.#applyStep(step, txn.time, replaced?.get(step) ?? null));
    const writes = plan.map(({ path, modifiedIndex }) => ({ path, modifiedIndex }));
    return { index: this.#rules.index, reads, writes, failure: null };
  }

  deleteExpired(cutoff: UnixNanos): void {
    this.#rules.tree.reclaim();
    for (;;) {
      const node = this.#rules.tree.expiring.top();
      if (node === null || node.expiration === null || node.expiration > cutoff) return;
      this.#rules.stats.expireCount++;
      this.#remove("expire", node, pathOf(node));
    }
  }

  expire(rawPath: string): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.#rules.tree.find(path, this.#rules.index);
    this.#rules.stats.expireCount++;
    return this.#remove("expire", node, path);
  }

  /** Implements `RemoveFiles`. */
  removeLeased(action: "delete" | "expire", files: readonly LeasedFile[]): void {
    this.#rules.stats[action === "delete" ? "deleteSuccess" : "expireCount"] += files.length;
    this.#journal.applyGroup(files, ({ node, path }) => this.#remove(action, node, path));
  }

  /** Implements `RemoveV3Files`. */
  removeV3Leased(action: "delete" | "expire", files: StoreNode[], keptDepth: number): readonly StoreNode[] {
    const group = new GroupWriter(this.#rules, this.#journal, this.#now);
    const kept = group.remove(action, files, keptDepth);
    files.length = 0; // the group releases each file with its event
    group.finish();
    return kept;
  }

  /**
   * Returns the revisions of each key that a transaction writes again after deleting it with its directory. The write
   * continues them, so a v3 client sees a rollback as an update. If only the path changes, it sees nothing.
   */
  #replacedKeys(steps: readonly Step[]): Map<Step, Replaced> | null {
    if (!this.#hasRevisions() || !steps.some(({ write }) => write.op === "delete")) return null;
    const replaced = new Map<Step, Replaced>();
    for (const step of steps) {
      const file = step.write.op === "set" ? fileOf(this.#rules, keyOfStorePath(step.path) ?? "") : null;
      if (file === null) continue;
      const isSame = hasText(file.stored, step.write.value) && (file.lease ?? null) === step.write.lease;
      replaced.set(step, {
        ...revisionsOf(file),
        lease: file.lease,
        isMove: isSame && pathOf(file) !== step.path,
      });
    }
    return replaced;
  }

  #applyStep({ path, node: old, write }: Step, time: UnixNanos, replaced: Replaced | null): void {
    const { op, value, ttl, lease } = write;
    const { tree, stats } = this.#rules;
    if (op === "delete") {
      assert(old !== null, "a delete that takes an index has a node");
      stats.deleteSuccess++;
      this.#remove("delete", old, path);
      return;
    }
    const index = this.#rules.index + 1;
    const expiration = ttl === 0 ? null : permanentIfAncient(time + BigInt(ttl) * NANOS_PER_SECOND);
    const prevNode = old === null ? null : this.#shown(old, path);
    const node = writeFile(tree, {
      path,
      file: old,
      value,
      expiration,
      lease: lease ?? undefined,
      index,
      revision: this.#revision,
      previous: prevNode ?? replaced,
      isUnchanged: replaced?.isMove === true,
    });
    stats[op === "set" ? "setsSuccess" : "createSuccess"]++;
    this.#journal.record(op === "set" ? "set" : "create", this.#shown(node, path), prevNode, false);
  }

  #overwrite(action: Action, node: StoreNode, path: string, options: UpdateOptions): StoreEvent {
    const prevNode = this.#shown(node, path);
    const index = this.#rules.index + 1;
    this.#rules.tree.write(node, options.refresh ? node.stored : options.value, options.expiration, index);
    if (!node.isDirectory)
      advanceRevisions(node, { revision: this.#revision, previous: prevNode, isUnchanged: options.refresh });
    const shown = this.#shown(node, path);
    // For a directory, the event has the new index but the node keeps its old one.
    const shownNode = node.isDirectory ? { ...shown, modifiedIndex: index } : shown;
    return this.#journal.record(action, shownNode, prevNode, options.refresh);
  }

  /** Returns a node as an event shows it. */
  #shown(node: StoreNode, path: string): NodeExtern {
    return this.#hasRevisions() ? versionedExternOf(node, path, this.#now) : externOf(node, path, this.#now);
  }

  /** See `Versioning.revision`. */
  get #revision(): number | null {
    return this.#hasRevisions() ? this.#journal.nextRevision : null;
  }

  #remove(action: Action, node: StoreNode, path: string): StoreEvent {
    const prevNode = this.#shown(node, path);
    this.#rules.tree.remove(node);
    return this.#journal.recordRemoval(action, node, path, prevNode);
  }
}

function permanentIfAncient(expiration: UnixNanos | null): UnixNanos | null {
  return expiration !== null && expiration < EARLIEST_EXPIRATION ? null : expiration;
}
