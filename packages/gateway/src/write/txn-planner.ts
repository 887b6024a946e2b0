// Translates a v2 request into one etcd transaction, whose compares verify the mirror state that it was
// planned on. A rejection also becomes a transaction, without changes, because the mirror may be stale. Hot
// path.

import { ErrorCode, EtcdError, textToBytes, type NodeView, type OverdueNode } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import type { Request } from "@kv/server";
import type { Change, Compare, TxnRequest } from "../etcd/messages.ts";
import { absent, exists, notModifiedAfter, put, remove } from "../etcd/txn.ts";
import { KEYS_ROOT, type Layout } from "../layout.ts";
import { leaseOf } from "./lease-ids.ts";
import type { Mirror } from "../cache/mirror.ts";
import { directoryMarker, parentOf } from "../cache/revision-snapshot.ts";
import { encodeRecord, type OperationRecord } from "./operation-record.ts";

/**
 * A transaction and its outcome. If the compares hold, the client gets `rejection`, or the write's event if
 * that is null.
 */
export interface Plan extends TxnRequest {
  readonly rejection: EtcdError | null;
}

/** Errors that depend on the node at the request's path. */
const NODE_ERRORS: ReadonlySet<ErrorCode> = new Set([
  ErrorCode.KeyExists,
  ErrorCode.NotAFile,
  ErrorCode.CompareFailed,
]);

const IN_ORDER_DIGITS = 20;

/** Plans the transactions of one gateway. */
export class Planner {
  readonly #mirror: Mirror;
  readonly #layout: Layout;

  constructor(mirror: Mirror, layout: Layout) {
    this.#mirror = mirror;
    this.#layout = layout;
  }

  /**
   * Plans a PUT, POST or DELETE. `lease` is the lease for its TTL, or 0n. `revision` is the mirror's
   * revision.
   */
  plan(request: Request, lease: bigint, revision: number): Plan {
    const path = cleanPath(request.path);
    const draft: Draft = { compares: [], changes: [] };
    try {
      if (request.method === "DELETE") this.#delete(path, request, draft);
      else if (request.method === "POST") this.#post(path, request, lease, revision, draft);
      else this.#put(path, request, lease, draft);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return { compares: this.comparesFor(error, path), changes: [], rejection: error };
    }
    return { compares: draft.compares, changes: draft.changes, rejection: null };
  }

  /**
   * Returns the compares that confirm an error. An empty list means that the error does not depend on stored
   * keys.
   */
  comparesFor({ errorCode, etcdCause }: EtcdError, path: string): readonly Compare[] {
    if (errorCode === ErrorCode.KeyNotFound)
      return [absent(this.#layout.file(etcdCause)), ...this.nothingFrom(etcdCause)];
    if (errorCode === ErrorCode.NotADirectory) return this.unchanged(etcdCause);
    if (errorCode === ErrorCode.DirectoryNotEmpty) return [this.#someBelow(path)];
    return NODE_ERRORS.has(errorCode) ? this.unchanged(path) : [];
  }

  /**
   * Returns compares that hold if the mirror's node at `path` still exists and, for a file, is unmodified.
   */
  unchanged(path: string): readonly Compare[] {
    const node = this.#mirror.store.peekNode(path);
    if (node === null || path === KEYS_ROOT) return [];
    if (node.children === null) return [this.#sameFile(path, node)];
    return [this.#mirror.isUnmarked(path) ? this.#someBelow(path) : exists(this.#layout.directory(path))];
  }

  #put(path: string, request: Request, lease: bigint, draft: Draft): void {
    const { rules } = this.#mirror.store;
    const { prevExist, prevValue, prevIndex, val: value, dir } = request;
    const refresh = request.refresh === true;
    if (prevExist === false) {
      rules.checkCreate(path);
      this.#addNew(path, { dir, value, lease, action: "create" }, draft);
    } else if (prevIndex !== 0 || prevValue !== "") {
      rules.checkCompareAndSwap(path, { prevValue, prevIndex });
      this.#overwrite(path, { action: "compareAndSwap", value, lease, refresh }, draft);
    } else if (prevExist === true) {
      rules.checkUpdate(path, { value });
      this.#overwrite(path, { action: "update", value, lease, refresh }, draft);
    } else {
      rules.checkSet(path, { refresh });
      this.#set(path, { dir, value, lease, refresh }, draft);
    }
  }

  #set(
    path: string,
    { dir, value, lease, refresh }: { dir: boolean; value: string; lease: bigint; refresh: boolean },
    draft: Draft,
  ): void {
    const old = this.#mirror.store.peekNode(path);
    if (old === null) return this.#addNew(path, { dir, value, lease, action: "set" }, draft);
    const file = this.#layout.file(path);
    if (dir) {
      // Require empty ranges, because keys hidden by this file would not appear in the new directory.
      const ranges = [this.#layout.filesBelow(path), this.#layout.directoriesFrom(path)];
      draft.compares.push(this.#sameFile(path, old), ...ranges.map(absent));
      draft.changes.push(
        remove(file),
        remove(this.#layout.change(path)),
        put(this.#layout.directory(path), directoryMarker(lease)),
        this.#operation({ action: "set", path, dir, refresh: false, created: 0 }),
      );
      return;
    }
    if (refresh) {
      draft.compares.push(this.#sameFile(path, old));
      draft.changes.push(
        put(file, textToBytes(old.value), lease),
        this.#change({ action: "set", path, dir, refresh, created: 0 }, lease),
      );
      return;
    }
    // Check only that the key exists, so that concurrent sets do not conflict.
    draft.compares.push(exists(file));
    draft.changes.push(put(file, textToBytes(value), lease));
  }

  /** Plans the creation of a node and its missing ancestors. */
  #addNew(
    path: string,
    what: { dir: boolean; value: string; lease: bigint; action: "set" | "create" },
    draft: Draft,
  ): void {
    const { dir, value, lease, action } = what;
    draft.compares.push(absent(this.#layout.file(path)), ...this.nothingFrom(path));
    this.#addParents(path, draft);
    if (dir) draft.changes.push(put(this.#layout.directory(path), directoryMarker(lease)));
    else draft.changes.push(put(this.#layout.file(path), textToBytes(value), lease));
    if (dir || action === "create")
      draft.changes.push(this.#operation({ action, path, dir, refresh: false, created: 0 }));
  }

  #addParents(path: string, { compares, changes }: Draft): void {
    for (let parent = parentOf(path); parentOf(parent) !== ""; parent = parentOf(parent)) {
      if (this.#mirror.store.peekNode(parent) !== null && !this.#mirror.isUnmarked(parent)) {
        compares.push(exists(this.#layout.directory(parent)));
        return;
      }
      const key = this.#layout.directory(parent);
      if (!this.#mirror.hidesFile(parent)) compares.push(absent(this.#layout.file(parent)));
      compares.push(absent(key));
      changes.push(put(key, directoryMarker(0n)));
    }
  }

  /** Plans a write that preserves the node's `createdIndex`. */
  #overwrite(
    path: string,
    how: { action: "compareAndSwap" | "update"; value: string; lease: bigint; refresh: boolean },
    draft: Draft,
  ): void {
    const { action, value, lease, refresh } = how;
    const old = this.#mirror.store.peekNode(path);
    if (old === null) return;
    draft.compares.push(...this.unchanged(path));
    if (old.children !== null) {
      draft.changes.push(
        put(this.#layout.directory(path), directoryMarker(lease)),
        this.#operation({ action, path, dir: true, refresh, created: 0 }),
      );
      return;
    }
    const created = old.createdIndex - this.#mirror.offset;
    draft.changes.push(
      put(this.#layout.file(path), textToBytes(refresh ? old.value : value), lease),
      this.#change({ action, path, dir: false, refresh, created }, lease),
    );
  }

  /**
   * Plans an in-order key whose name exceeds all earlier POSTs to the directory. A single order key detects
   * concurrent POSTs, because a range compare would get slower as the queue grows.
   */
  #post(directory: string, request: Request, lease: bigint, revision: number, draft: Draft): void {
    const path = inOrderPath(directory, revision + this.#mirror.offset + 1);
    this.#mirror.store.rules.checkCreate(path);
    const order = this.#layout.order(directory);
    draft.compares.push(notModifiedAfter(order, revision));
    this.#addNew(path, { dir: request.dir, value: request.val, lease, action: "create" }, draft);
    draft.changes.push(put(order, new Uint8Array()));
  }

  #delete(path: string, request: Request, draft: Draft): void {
    const { rules } = this.#mirror.store;
    const node = this.#mirror.store.peekNode(path);
    const { prevValue, prevIndex, dir, recursive } = request;
    const isConditional = prevIndex !== 0 || prevValue !== "";
    if (isConditional) rules.checkCompareAndDelete(path, { prevValue, prevIndex });
    else rules.checkDelete(path, { dir, recursive });
    if (node !== null)
      this.#remove(path, node, isConditional ? "compareAndDelete" : "delete", recursive, draft);
  }

  /** Plans the deletion of a node, and of its descendants if `recursive` is set. */
  #remove(
    path: string,
    node: NodeView,
    action: "delete" | "compareAndDelete" | "expire",
    recursive: boolean,
    { compares, changes }: Draft,
  ): void {
    compares.push(...this.unchanged(path));
    if (node.children === null) {
      changes.push(remove(this.#layout.file(path)), remove(this.#layout.change(path)));
    } else {
      // An empty directory may still contain keys that v2 clients cannot see, such as a v3 lock `/a//1`. Keep them.
      if (recursive) changes.push(remove(this.#layout.filesBelow(path)));
      else compares.push(...this.#nothingBelow(path));
      changes.push(remove(this.#layout.changesBelow(path)), remove(this.#layout.directoriesFrom(path)));
      // No keys remain that a later POST would have to follow.
      changes.push(remove(this.#layout.order(path)), remove(this.#layout.ordersBelow(path)));
    }
    // Mirrors infer `delete` for a file without a lease, so it needs no record. A full etcd accepts only such
    // pure deletes.
    const isPlain = action === "delete" && node.children === null && !this.#mirror.hasLease(path);
    if (!isPlain)
      changes.push(
        this.#operation({ action, path, dir: node.children !== null, refresh: false, created: 0 }),
      );
  }

  /** Plans the expiry of an overdue node. Returns null if it is already gone or its TTL was extended. */
  planExpiry({ path, expiration }: OverdueNode): TxnRequest | null {
    const node = this.#mirror.store.peekNode(path);
    if (node === null || node.expiration !== expiration) return null;
    const draft: Draft = { compares: [], changes: [] };
    this.#remove(path, node, "expire", true, draft);
    if (node.children !== null) {
      const value = directoryMarker(leaseOf(expiration));
      draft.compares.push({ key: this.#layout.directory(path), end: null, target: "value", value });
    }
    return draft;
  }

  #operation(record: OperationRecord): Change {
    return put(this.#layout.operation, encodeRecord(record));
  }

  /** Returns the put of a change record, which shares the file's lease. */
  #change(record: OperationRecord, lease: bigint): Change {
    return put(this.#layout.change(record.path), encodeRecord(record), lease);
  }

  #sameFile(path: string, node: NodeView): Compare {
    const revision = this.#mirror.revisionOf(path, node);
    return { key: this.#layout.file(path), end: null, target: "mod", result: "=", revision };
  }

  /** Returns compares that hold if no directory exists at `path`. */
  nothingFrom(path: string): readonly Compare[] {
    return [this.#noFilesBelow(path), absent(this.#layout.directoriesFrom(path))];
  }

  /** Returns compares that hold if the directory is empty. */
  #nothingBelow(path: string): readonly Compare[] {
    return [this.#noFilesBelow(path), absent(this.#layout.directoriesFrom(path, { isStrict: true }))];
  }

  /**
   * Returns a compare that holds if there are still no files below `path`. Normally it requires an empty
   * range, because revisions prove nothing about a restored etcd until the mirror reloads. If v3 clients have
   * written invalid v2 paths such as `/a/` or `/a//1`, the range may not be empty, so it compares revisions
   * instead. Directory markers have no such neighbors.
   */
  #noFilesBelow(path: string): Compare {
    const range = this.#layout.filesBelow(path);
    if (!this.#mirror.hasInvalidV2Keys) return absent(range);
    return notModifiedAfter(range, this.#mirror.store.index - this.#mirror.offset);
  }

  /**
   * Returns a compare that holds if a directory is not empty. It checks one known descendant, because there
   * may be very many.
   */
  #someBelow(path: string): Compare {
    let [at, node] = [path, this.#mirror.store.peekNode(path)];
    // Descend to a node that has its own key: a file or a directory with a marker.
    do {
      const [child] = node?.children?.entries() ?? [];
      if (child === undefined) break;
      at = `${at}/${child[0]}`;
      node = child[1];
    } while (this.#mirror.isUnmarked(at));
    return exists(node?.children === null ? this.#layout.file(at) : this.#layout.directory(at));
  }
}

/** Returns the path of the in-order key that is named after `index`. */
export function inOrderPath(directory: string, index: number): string {
  return `${directory}/${String(index).padStart(IN_ORDER_DIGITS, "0")}`;
}

interface Draft {
  readonly compares: Compare[];
  readonly changes: Change[];
}
