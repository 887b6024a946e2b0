// Mirrors etcd's keys in a v2 store. Each revision is replayed as the v2 operation that produced it, or as
// the closest equivalent if a v3 client wrote it. Listings, errors, events and watches therefore come from
// the regular store.

import { heapLimitBytes } from "@kv/server/internal/memory";
import {
  bytesToText,
  EtcdError,
  Store,
  StoreImage,
  textToBytes,
  type NodeView,
  type StoreEvent,
  type Watcher,
  type WatchOptions,
} from "@kv/store";
import type { KeyValue, WatchEvent } from "../etcd/messages.ts";
import { NAMESPACES, type Layout, type ParsedKey } from "../layout.ts";
import { expirationOf, foreignLeaseId } from "../write/lease-ids.ts";
import { ConflictingKeys } from "./conflicting-keys.ts";
import { LongPolls } from "../long-polls.ts";
import { ControlKeys } from "./control-keys.ts";
import { directoryExpiration, missingAbove, parentOf, type RevisionSnapshot } from "./revision-snapshot.ts";
import type { RevisionWaiter } from "./revision-waiter.ts";
import { decodeRecords, type OperationRecord } from "../write/operation-record.ts";

interface Step {
  readonly parsed: ParsedKey;
  readonly isDelete: boolean;
  readonly kv: KeyValue;
}

/** Limits the values that old events retain. A watch from an evicted index gets error 401. */
const HISTORY_BYTES_MAX = 32 * 1024 * 1024;

const UNCONDITIONAL = { prevValue: "", prevIndex: 0 };
const RECURSIVE = { dir: true, recursive: true };

/** One gateway's in-memory copy of the keys. */
export class Mirror {
  readonly store: Store;
  controlKeys: ControlKeys = new ControlKeys();
  /** Added to an etcd revision to get the v2 index. */
  offset = 0;
  /** Set when a migration has changed the indexes. The mirror must be reloaded, which ends all watches. */
  isOutdated = false;
  /** The number of snapshots adopted. After an etcd restore, the same index can refer to different data. */
  adoptedCount = 0;
  /**
   * Whether etcd has, or had, keys that are not valid v2 paths. If so, a range that looks empty here may not
   * be empty in etcd.
   */
  hasInvalidV2Keys = false;
  readonly #layout: Layout;
  readonly #revisions: RevisionWaiter;
  readonly #polls: LongPolls;
  /** The number of events in the revision being applied. */
  #eventCount = 0;
  #unmarked: Set<string> = new Set();
  #conflicts: ConflictingKeys = new ConflictingKeys();
  /**
   * The etcd revisions of files that were hidden by a conflict. The store gave them a newer index when they
   * reappeared.
   */
  readonly #olderRevisions = new Map<string, number>();

  constructor(layout: Layout, revisions: RevisionWaiter, now: () => bigint) {
    this.#layout = layout;
    this.#revisions = revisions;
    this.store = new Store({ namespaces: NAMESPACES, now });
    this.store.limitHistory(HISTORY_BYTES_MAX);
    this.#polls = new LongPolls(this.store);
  }

  /** Sets the memory for the history of watch streams, which includes the v2 history. */
  limitWatchHistory(requestedBytes: number = HISTORY_BYTES_MAX): void {
    const limitBytes = Math.min(requestedBytes, heapLimitBytes() / 8);
    this.store.limitHistory(Math.max(HISTORY_BYTES_MAX, limitBytes));
    this.store.changes.favorSmallEvents();
    this.store.changes.limit(limitBytes);
  }

  /**
   * Replaces the contents with a snapshot. Set `hasDiverged` if the snapshot does not descend from the
   * current state.
   */
  adopt(snapshot: RevisionSnapshot, { hasDiverged = false }: { readonly hasDiverged?: boolean } = {}): void {
    this.adoptedCount++;
    const { index } = snapshot.image;
    // A key may now have a different value at the same index. Passing through an empty store ends all
    // watches: with error 401 if the index advances, which makes clients re-read, and with error 400 if it
    // goes back.
    if (hasDiverged) this.#emptyAt(index === this.store.index ? index - 1 : index);
    // While etcd's v2 API serves the keys, the mirror gets no more events, so watchers must reconnect.
    if (snapshot.controlKeys.servesV2) this.#emptyAt(0);
    this.store.adopt(snapshot.image);
    this.offset = snapshot.offset;
    this.controlKeys = snapshot.controlKeys;
    this.hasInvalidV2Keys = snapshot.hasInvalidV2Keys;
    this.#unmarked = snapshot.unmarked;
    this.#conflicts = snapshot.conflicts;
    this.#olderRevisions.clear();
    this.#polls.clear();
    this.isOutdated = false;
    this.#revisions.jump(snapshot.revision);
  }

  /**
   * Reports whether a directory is implicit, meaning that it has no marker and exists only through its
   * contents.
   */
  isUnmarked(path: string): boolean {
    return this.#unmarked.has(path);
  }

  /** Reports whether etcd has a key at a path that the mirror shows as a directory. */
  hidesFile(path: string): boolean {
    return this.#conflicts.has(path);
  }

  /** Returns a file's mod revision in etcd. */
  revisionOf(path: string, { modifiedIndex }: NodeView): number {
    return this.#olderRevisions.get(path) ?? modifiedIndex - this.offset;
  }

  /** Reports whether a file is attached to a lease. */
  hasLease(path: string): boolean {
    const node = this.store.peekNode(path);
    return node !== null && (node.lease !== undefined || node.expiration !== null);
  }

  /**
   * Opens a watch for a client.
   *
   * @throws {EtcdError} 401 if the client must re-read the keys
   */
  watch(path: string, options: WatchOptions): Watcher {
    return this.#polls.watch(path, options);
  }

  /** Applies all events of one revision. */
  apply(revision: number, events: readonly WatchEvent[]): void {
    const index = revision + this.offset;
    this.#eventCount = 0;
    const all = events.map(({ isDelete, kv }) => ({
      isDelete,
      kv,
      parsed: this.#layout.parseKey(kv.key),
    }));
    const steps = this.#conflicts.size === 0 ? all : this.#withoutConflictDeletes(all);
    const records = recordsIn(steps);
    const marked = new Set<string>();
    for (const { parsed, isDelete } of steps)
      if (parsed.kind === "directory" && !isDelete) marked.add(parsed.path);
    let event = records.length === 0 ? this.#infer(steps, marked, index) : null;
    // Each record searches the steps for its put, and a recursive delete can add very many.
    const searched = records.length > 1 ? steps.filter(({ isDelete }) => !isDelete) : steps;
    for (const record of records) event = this.#replay(record, searched, marked, index) ?? event;
    for (const path of marked) this.#unmarked.delete(path);
    for (const { parsed, isDelete, kv } of steps) {
      if (parsed.kind === "offset" || parsed.kind === "serves") this.isOutdated = true;
      if (parsed.kind === "nameless") this.hasInvalidV2Keys = true;
      this.controlKeys.apply(parsed, kv, isDelete);
    }
    if (this.#eventCount > 1) this.#polls.share(index);
    // Advance the index even if the revision produced no v2 event.
    if (this.store.index < index) this.store.follow(index + 1);
    this.#revisions.reach(revision, event);
  }

  #emptyAt(index: number): void {
    this.store.adopt(new StoreImage(index, { namespaces: NAMESPACES }));
  }

  /** Filters out deletes of hidden keys, which must not remove a directory at the same path. */
  #withoutConflictDeletes(steps: readonly Step[]): readonly Step[] {
    return steps.filter(
      ({ parsed, isDelete }) => !isDelete || parsed.kind !== "file" || !this.#conflicts.delete(parsed.path),
    );
  }

  /** Replays an operation that a gateway recorded. */
  #replay(
    record: OperationRecord,
    steps: readonly Step[],
    marked: ReadonlySet<string>,
    index: number,
  ): StoreEvent | null {
    const { action, path, dir, refresh } = record;
    if (action === "delete" || action === "compareAndDelete" || action === "expire") {
      const node = this.store.peekNode(path);
      // If a file and a directory share a path, another gateway may show the one that this mirror hides.
      if (node !== null && (node.children !== null) !== dir) return null;
      return this.#remove(path, action, index);
    }
    const written = steps.find(
      ({ parsed, isDelete }) =>
        !isDelete && parsed.kind === (dir ? "directory" : "file") && parsed.path === path,
    );
    if (written === undefined) return null;
    if (!dir) return this.#write(path, written.kv, { action, refresh, marked, index });
    const expiration = directoryExpiration(written.kv.value);
    this.#noteUnmarked(path, marked);
    return this.#execute(index, () => {
      if (action === "update") return this.store.update(path, { value: "", expiration, refresh });
      if (action === "create") return this.store.create(path, { dir, value: "", unique: false, expiration });
      return this.store.set(path, { dir, value: "", expiration, refresh });
    });
  }

  /** Infers v2 operations from a revision that has no operation record. Returns the first event. */
  #infer(steps: readonly Step[], marked: ReadonlySet<string>, index: number): StoreEvent | null {
    let first: StoreEvent | null = null;
    for (const { parsed, isDelete, kv } of steps) {
      if (parsed.kind !== "file") continue;
      const event = isDelete
        ? this.#remove(parsed.path, this.hasLease(parsed.path) ? "expire" : "delete", index)
        : this.#write(parsed.path, kv, { action: "set", refresh: false, marked, index });
      first ??= event;
    }
    for (const { parsed, isDelete, kv } of steps) {
      if (parsed.kind !== "directory") continue;
      if (isDelete) this.#unmark(parsed.path);
      else if (this.store.peekNode(parsed.path) === null) {
        const expiration = directoryExpiration(kv.value);
        first ??= this.#execute(index, () =>
          this.store.set(parsed.path, { dir: true, value: "", expiration, refresh: false }),
        );
      }
    }
    return first;
  }

  #write(
    path: string,
    kv: Pick<KeyValue, "value" | "lease" | "modRevision">,
    how: {
      readonly action: OperationRecord["action"];
      readonly refresh: boolean;
      readonly marked: ReadonlySet<string>;
      readonly index: number;
    },
  ): StoreEvent | null {
    const { action, refresh, marked, index } = how;
    const value = bytesToText(kv.value);
    const expiration = expirationOf(kv.lease);
    if (this.#olderRevisions.size > 0) this.#olderRevisions.delete(path);
    if (this.store.peekNode(path) === null) this.#noteUnmarked(path, marked);
    const event = this.#execute(index, () => {
      if (action === "create")
        return this.store.create(path, { dir: false, value, unique: false, expiration });
      if (action === "update") return this.store.update(path, { value, expiration, refresh });
      if (action === "compareAndSwap")
        return this.store.compareAndSwap(path, { ...UNCONDITIONAL, value, expiration, refresh });
      return this.store.set(path, {
        dir: false,
        value,
        expiration,
        refresh,
        lease: foreignLeaseId(kv.lease),
      });
    });
    if (event === null) this.#conflicts.set(path, { value, lease: kv.lease, revision: kv.modRevision });
    else if (this.#conflicts.size > 0) this.#conflicts.delete(path);
    return event;
  }

  #remove(path: string, action: "delete" | "compareAndDelete" | "expire", index: number): StoreEvent | null {
    const event = this.#execute(index, () => {
      if (action === "expire") return this.store.expire(path);
      if (action === "delete") return this.store.delete(path, RECURSIVE);
      return this.store.compareAndDelete(path, UNCONDITIONAL);
    });
    if (event?.prevNode?.dir === true) {
      for (const one of this.#unmarked)
        if (one === path || one.startsWith(`${path}/`)) this.#unmarked.delete(one);
    }
    this.#forgetAbove(path);
    this.#restoreConflicts(path, index);
    return event;
  }

  /**
   * Runs a store operation at `index`. Returns null if v2 cannot represent it, such as a file below another
   * file.
   */
  #execute(index: number, operation: () => StoreEvent): StoreEvent | null {
    this.store.follow(index);
    try {
      const event = operation();
      this.#eventCount++;
      return event;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.store.follow(index + 1);
      return null;
    }
  }

  #noteUnmarked(path: string, marked: ReadonlySet<string>): void {
    const peek = (at: string): NodeView | null => this.store.peekNode(at);
    for (const missing of missingAbove(path, peek)) if (!marked.has(missing)) this.#unmarked.add(missing);
  }

  #unmark(path: string): void {
    const node = this.store.peekNode(path);
    if (node === null || node.children === null) return;
    this.#unmarked.add(path);
    this.#forgetAbove(`${path}/`);
  }

  /** Removes the implicit ancestors of a path that have become empty. */
  #forgetAbove(path: string): void {
    if (this.#unmarked.size === 0) return;
    for (let at = parentOf(path); this.#unmarked.has(at); at = parentOf(at)) {
      const node = this.store.peekNode(at);
      if (node !== null && node.children?.size !== 0) return;
      if (node !== null) this.store.forget(at);
      this.#unmarked.delete(at);
    }
  }

  /** Reveals the keys that the removed node was hiding. */
  #restoreConflicts(removed: string, index: number): void {
    if (this.#conflicts.size === 0) return;
    for (const [path, file] of this.#conflicts.near(removed)) {
      this.#conflicts.delete(path);
      const { lease, revision: modRevision } = file;
      const kv = { value: Buffer.from(textToBytes(file.value)), lease, modRevision };
      const event = this.#write(path, kv, { action: "set", refresh: false, marked: new Set(), index });
      if (event !== null) this.#olderRevisions.set(path, modRevision);
    }
  }
}

/** Returns the operation records that a gateway wrote in this revision. */
function recordsIn(steps: readonly Step[]): readonly OperationRecord[] {
  for (const { parsed, isDelete, kv } of steps)
    if (!isDelete && (parsed.kind === "operation" || parsed.kind === "change"))
      return decodeRecords(kv.value);
  return [];
}
