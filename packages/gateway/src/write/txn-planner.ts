// What a request of the v2 API becomes in etcd: one transaction that changes what the mirror shows if that is still so.
// A refusal is one too, without changes: what the mirror shows may be old, and then the request deserves another look.
// Hot path.

import { cleanPath, ErrorCode, EtcdError, textToBytes, type NodeView, type OverdueNode } from "@kv/store";
import type { Request } from "@kv/server";
import type { Change, Compare, KeyRange, TxnRequest } from "./etcd/messages.ts";
import { KEYS_ROOT, type Layout } from "./layout.ts";
import { leaseOf } from "./lease-ids.ts";
import type { Mirror } from "./mirror.ts";
import { directoryMark, parentOf } from "./picture.ts";
import { encodeRecord, type OperationRecord } from "./record.ts";

/** A transaction, and what the client is told if it succeeds; null: what has happened. */
export interface Plan extends TxnRequest {
  readonly refusal: EtcdError | null;
}

/** Refusals that depend on what is at the path itself. */
const OF_THE_NODE: ReadonlySet<ErrorCode> = new Set([
  ErrorCode.KeyExists,
  ErrorCode.NotAFile,
  ErrorCode.CompareFailed,
]);

const IN_ORDER_DIGITS = 20;

/** Plans the writes of one gateway. */
export class Planner {
  readonly #mirror: Mirror;
  readonly #layout: Layout;

  constructor(mirror: Mirror, layout: Layout) {
    this.#mirror = mirror;
    this.#layout = layout;
  }

  /** Plans a PUT, POST or DELETE. `lease` is that of its time to live; 0n: none. `revision` is the mirror's. */
  plan(request: Request, lease: bigint, revision: number): Plan {
    const path = cleanPath(request.path);
    const compares: Compare[] = [];
    const changes: Change[] = [];
    const draft = { compares, changes };
    try {
      if (request.method === "DELETE") this.#delete(path, request, draft);
      else if (request.method === "POST") this.#post(path, request, lease, revision, draft);
      else this.#put(path, request, lease, draft);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return { compares: this.reasonsFor(error, path), changes: [], refusal: error };
    }
    return { compares, changes, refusal: null };
  }

  /** What has to be so for a refusal to be right. Empty: it always is. */
  reasonsFor({ errorCode, etcdCause }: EtcdError, path: string): readonly Compare[] {
    if (errorCode === ErrorCode.KeyNotFound)
      return [this.#noFile(etcdCause), ...this.#nothingFrom(etcdCause)];
    if (errorCode === ErrorCode.NotADirectory) return this.unchanged(etcdCause);
    if (errorCode === ErrorCode.DirectoryNotEmpty) return [this.#someBelow(path)];
    return OF_THE_NODE.has(errorCode) ? this.unchanged(path) : [];
  }

  /** That what the mirror has at a path is still there; of a file also that nobody has written it. */
  unchanged(path: string): readonly Compare[] {
    const node = this.#mirror.store.look(path);
    if (node === null || path === KEYS_ROOT) return [];
    if (node.children === null) return [this.#sameFile(path, node)];
    return [this.#mirror.isUnmarked(path) ? this.#someBelow(path) : this.#isMarked(path)];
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
    const old = this.#mirror.store.look(path);
    if (old === null) return this.#addNew(path, { dir, value, lease, action: "set" }, draft);
    const file = this.#layout.file(path);
    if (dir) {
      // Strictly: files that have no place beside this one would get none below the directory.
      const ranges = [this.#layout.filesBelow(path), this.#layout.directoriesFrom(path)];
      draft.compares.push(this.#sameFile(path, old), ...ranges.map(isEmpty));
      draft.changes.push(
        { key: file, end: null, value: null },
        { key: this.#layout.change(path), end: null, value: null },
        { key: this.#layout.directory(path), value: directoryMark(lease), lease: 0n },
        this.#operation({ action: "set", path, dir, refresh: false, created: 0 }),
      );
      return;
    }
    if (refresh) {
      draft.compares.push(this.#sameFile(path, old));
      draft.changes.push(
        { key: file, value: textToBytes(old.value), lease },
        this.#change({ action: "set", path, dir, refresh, created: 0 }, lease),
      );
      return;
    }
    // Whoever else sets it at the same time is no hindrance.
    draft.compares.push({ key: file, end: null, target: "create", result: ">", revision: 0 });
    draft.changes.push({ key: file, value: textToBytes(value), lease });
  }

  /** Something where nothing is, with the directories above it. */
  #addNew(
    path: string,
    what: { dir: boolean; value: string; lease: bigint; action: "set" | "create" },
    draft: Draft,
  ): void {
    const { dir, value, lease, action } = what;
    draft.compares.push(this.#noFile(path), ...this.#nothingFrom(path));
    this.#addParents(path, draft);
    if (dir)
      draft.changes.push({ key: this.#layout.directory(path), value: directoryMark(lease), lease: 0n });
    else draft.changes.push({ key: this.#layout.file(path), value: textToBytes(value), lease });
    if (dir || action === "create")
      draft.changes.push(this.#operation({ action, path, dir, refresh: false, created: 0 }));
  }

  #addParents(path: string, { compares, changes }: Draft): void {
    for (let parent = parentOf(path); parentOf(parent) !== ""; parent = parentOf(parent)) {
      const exists = this.#mirror.store.look(parent) !== null && !this.#mirror.isUnmarked(parent);
      if (exists) {
        compares.push(this.#isMarked(parent));
        return;
      }
      const key = this.#layout.directory(parent);
      if (!this.#mirror.hidesFile(parent)) compares.push(this.#noFile(parent));
      compares.push({ key, end: null, target: "create", result: "=", revision: 0 });
      changes.push({ key, value: directoryMark(0n), lease: 0n });
    }
  }

  /** A write that keeps the time at which the node was created. */
  #overwrite(
    path: string,
    how: { action: "compareAndSwap" | "update"; value: string; lease: bigint; refresh: boolean },
    draft: Draft,
  ): void {
    const { action, value, lease, refresh } = how;
    const old = this.#mirror.store.look(path);
    if (old === null) return;
    draft.compares.push(...this.unchanged(path));
    if (old.children !== null) {
      draft.changes.push(
        { key: this.#layout.directory(path), value: directoryMark(lease), lease: 0n },
        this.#operation({ action, path, dir: true, refresh, created: 0 }),
      );
      return;
    }
    const created = old.createdIndex - this.#mirror.offset;
    draft.changes.push(
      { key: this.#layout.file(path), value: textToBytes(refresh ? old.value : value), lease },
      this.#change({ action, path, dir: false, refresh, created }, lease),
    );
  }

  /**
   * A new key whose name is greater than those that the directory has had from POST before. One key tells when that was: to
   * look at all that is in the directory would take etcd the longer, the more work waits in it.
   */
  #post(directory: string, request: Request, lease: bigint, revision: number, draft: Draft): void {
    const name = String(revision + this.#mirror.offset + 1).padStart(IN_ORDER_DIGITS, "0");
    const path = `${directory}/${name}`;
    this.#mirror.store.rules.checkCreate(path);
    const order = this.#layout.order(directory);
    draft.compares.push({ key: order, end: null, target: "mod", result: "<", revision: revision + 1 });
    this.#addNew(path, { dir: request.dir, value: request.val, lease, action: "create" }, draft);
    draft.changes.push({ key: order, value: new Uint8Array(), lease: 0n });
  }

  #delete(path: string, request: Request, draft: Draft): void {
    const { rules } = this.#mirror.store;
    const node = this.#mirror.store.look(path);
    const { prevValue, prevIndex, dir, recursive } = request;
    const isConditional = prevIndex !== 0 || prevValue !== "";
    if (isConditional) rules.checkCompareAndDelete(path, { prevValue, prevIndex });
    else rules.checkDelete(path, { dir, recursive });
    if (node !== null)
      this.#remove(path, node, isConditional ? "compareAndDelete" : "delete", recursive, draft);
  }

  /** Takes a node away, with all below it if `recursive`. */
  #remove(
    path: string,
    node: NodeView,
    action: "delete" | "compareAndDelete" | "expire",
    recursive: boolean,
    { compares, changes }: Draft,
  ): void {
    compares.push(...this.unchanged(path));
    if (node.children === null) {
      for (const key of [this.#layout.file(path), this.#layout.change(path)])
        changes.push({ key, end: null, value: null });
    } else {
      if (!recursive) compares.push(...this.#nothingBelow(path));
      const ranges = [
        // What is in an empty directory is nothing that its client can see, as a lock `/a//1` of v3 software.
        ...(recursive ? [this.#layout.filesBelow(path)] : []),
        this.#layout.changesBelow(path),
        this.#layout.directoriesFrom(path),
        // Nothing is left that a new key would have to come behind.
        { key: this.#layout.order(path), end: null },
        this.#layout.ordersBelow(path),
      ];
      for (const range of ranges) changes.push({ ...range, value: null });
    }
    // A file that goes without a word and without a lease was deleted. An etcd that is full takes that, and no more.
    const isPlain = action === "delete" && node.children === null && !this.#mirror.hasLease(path);
    if (!isPlain)
      changes.push(
        this.#operation({ action, path, dir: node.children !== null, refresh: false, created: 0 }),
      );
  }

  /** Plans the end of a node whose time is over, unless it has got more of it; null: it is gone already. */
  planExpiry({ path, expiration }: OverdueNode): TxnRequest | null {
    const node = this.#mirror.store.look(path);
    if (node === null || node.expiration !== expiration) return null;
    const draft: Draft = { compares: [], changes: [] };
    this.#remove(path, node, "expire", true, draft);
    if (node.children !== null) {
      const value = directoryMark(leaseOf(expiration));
      draft.compares.push({ key: this.#layout.directory(path), end: null, target: "value", value });
    }
    return draft;
  }

  #operation(record: OperationRecord): Change {
    return { key: this.#layout.operation, value: encodeRecord(record), lease: 0n };
  }

  /** It ends with the file. */
  #change(record: OperationRecord, lease: bigint): Change {
    return { key: this.#layout.change(record.path), value: encodeRecord(record), lease };
  }

  #sameFile(path: string, node: NodeView): Compare {
    const revision = this.#mirror.revisionOf(path, node);
    return { key: this.#layout.file(path), end: null, target: "mod", result: "=", revision };
  }

  #noFile(path: string): Compare {
    return { key: this.#layout.file(path), end: null, target: "create", result: "=", revision: 0 };
  }

  #isMarked(path: string): Compare {
    return { key: this.#layout.directory(path), end: null, target: "create", result: ">", revision: 0 };
  }

  /** That there is no directory. */
  #nothingFrom(path: string): readonly Compare[] {
    return [this.#noFilesBelow(path), isEmpty(this.#layout.directoriesFrom(path))];
  }

  /** That a directory is empty. */
  #nothingBelow(path: string): readonly Compare[] {
    return [this.#noFilesBelow(path), isEmpty(this.#layout.directoriesFrom(path, { isStrict: true }))];
  }

  /**
   * That there is still no file where the mirror shows none. The range need not be empty: v2 has no name for keys like `/a/` and
   * `/a//1`, which v3 software makes. Without such keys it is: revisions prove nothing about an etcd that was restored from a
   * snapshot, until everything is read anew. Nor do they need to about directories, whose marks have no such neighbours.
   */
  #noFilesBelow(path: string): Compare {
    const range = this.#layout.filesBelow(path);
    if (!this.#mirror.hasNameless) return isEmpty(range);
    const revision = this.#mirror.store.index - this.#mirror.offset;
    return { ...range, target: "mod", result: "<", revision: revision + 1 };
  }

  /** That something is still in a directory that the mirror has seen there: one thing, because there may be very many. */
  #someBelow(path: string): Compare {
    let [at, node] = [path, this.#mirror.store.look(path)];
    // What has a key is a file or a directory with a mark; the others have something in them.
    do {
      const [child] = node?.children?.entries() ?? [];
      if (child === undefined) break;
      at = `${at}/${child[0]}`;
      node = child[1];
    } while (this.#mirror.isUnmarked(at));
    if (node?.children !== null) return this.#isMarked(at);
    return { key: this.#layout.file(at), end: null, target: "create", result: ">", revision: 0 };
  }
}

interface Draft {
  readonly compares: Compare[];
  readonly changes: Change[];
}

/** A key that does not exist has revision 0, and so has a range without keys. */
function isEmpty(range: KeyRange): Compare {
  return { ...range, target: "create", result: "=", revision: 0 };
}
