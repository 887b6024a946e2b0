// The v2 store: the entry point of this package.
//
//   write ─► Store ─► TreeWriter ─► Tree     nodes, their TTL order and their leases
//                          └──────► Journal  the event history and the watchers
//
// It behaves like etcd 2.3.8, except where a comment notes a deliberate difference. Hot path.

import { assert } from "@kv/shared/assert";
import { StoreEvent } from "./event.ts";
import { EventHistory, SNAPSHOT_HISTORY_BYTES } from "./event-history.ts";
import { FlatKeys } from "./flat/flat-keys.ts";
import { REVISIONS_LEVEL } from "./key-space/revisions.ts";
import type { FrozenStore } from "./snapshot-writer.ts";
import type { ChangeLog } from "./history/change-log.ts";
import type { StoreImage } from "./image.ts";
import { isLarge, Listing, type Page } from "./listing.ts";
import { addNamespaces, namespacePaths } from "./namespaces.ts";
import { pathOf, type NodeView, type StoreNode } from "./node.ts";
import { expandedExternOf, type Now } from "./node-extern.ts";
import type {
  CompareAndSwapOptions,
  Condition,
  CreateOptions,
  DeleteOptions,
  GetOptions,
  OverdueNode,
  SetOptions,
  StoreOptions,
  UpdateOptions,
  WatchOptions,
} from "./options.ts";
import { canonicalPath, isHiddenName } from "./path.ts";
import type { NodeFields } from "./cow-view.ts";
import { readSnapshot, readSnapshotInSlices } from "./snapshot-reader.ts";
import { Snapshotter } from "./snapshotter.ts";
import { SESSIONS_LEVEL, type SessionTable } from "./sessions/session-table.ts";
import { Rules } from "./preconditions.ts";
import type { StoreStats } from "./stats.ts";
import type { UnixNanos } from "./timestamp.ts";
import { Leases } from "./txn/leases.ts";
import type { Transaction, TxnResult } from "./txn/transaction.ts";
import { StoreUsage } from "./usage.ts";
import { walk, type WalkedNode } from "./walk.ts";
import type { Watcher } from "./watcher.ts";
import { Journal } from "./journal.ts";
import { TreeWriter } from "./tree-writer.ts";

const PLAIN = { refresh: false };

/**
 * The etcd v2 key space: files and directories with indexes, TTLs, conditional writes, an event history and
 * watches.
 *
 * Operations are synchronous and deterministic: the same calls in the same order produce the same state on
 * every member. `index` increases by one for each successful write and each expired node. Paths include the
 * namespace (`/1/foo`) and are cleaned.
 *
 * A failed operation throws `EtcdError` and changes only a failure counter. The README lists the error
 * codes.
 */
export class Store {
  /** Checks whether a write would succeed, without applying it. */
  readonly rules: Rules;
  /** The leases. A file joins one through `transact`, and any other write or a removal detaches it. */
  readonly leases: Leases;
  /** The v2 history, extended by older events if it is given a limit. */
  readonly changes: ChangeLog;
  /** @internal */
  readonly usage: StoreUsage = new StoreUsage(() => this.rules.tree);
  /** The keys as etcd's v3 API sees them. @internal */
  readonly flat: FlatKeys;
  /** The outcomes of clients' writes. The table is empty below feature level 4. @internal */
  readonly sessions: SessionTable;
  readonly #now: Now;
  readonly #journal: Journal;
  readonly #writer: TreeWriter;
  readonly #snapshotter: Snapshotter;

  constructor(options: StoreOptions) {
    this.#now = options.now;
    const namespaces = namespacePaths(options.namespaces);
    this.rules = new Rules(new Set(["/", ...namespaces]));
    addNamespaces(this.rules.tree, namespaces);
    this.#journal = new Journal(this.rules);
    this.#snapshotter = new Snapshotter(this.rules, this.#journal);
    this.sessions = this.#snapshotter.sessions;
    this.#writer = new TreeWriter(
      this.rules,
      this.#journal,
      options.now,
      () => this.featureLevel >= REVISIONS_LEVEL,
    );
    this.flat = new FlatKeys(this.rules, this.#journal, options.now);
    this.changes = this.#journal.changes;
    this.leases = new Leases(
      () => this.rules.tree,
      (action, files) => this.#writer.removeLeased(action, files),
      (action, files, keptDepth) => this.#writer.removeV3Leased(action, files, keptDepth),
      () => this.featureLevel,
    );
  }

  /**
   * The feature level that snapshots are marked with. Above 0, `CurrentVersion` is a string such as `"kv1"`,
   * which etcd and older releases fail to parse. Recovering from a snapshot sets it.
   *
   * From level 3 on, each byte of a binary value counts once. If a large store is raised to that level, `treeBytes`
   * falls with each `reclaim`.
   */
  get featureLevel(): number {
    return this.#snapshotter.featureLevel;
  }

  /** Sets the level. The store converts its existing binary values during later calls of `reclaim`. */
  set featureLevel(level: number) {
    this.#snapshotter.featureLevel = level;
    this.#snapshotter.applyLevel(this.rules.tree);
  }

  /** The number of successful writes and expirations so far: `X-Etcd-Index`. */
  get index(): number {
    return this.rules.index;
  }

  /** The number of files in all namespaces. It is briefly too high after a large directory is removed. */
  get fileCount(): number {
    return this.rules.tree.size.fileCount;
  }

  /** The total length of all values in UTF-16 units, which equals bytes for ASCII. */
  get valueChars(): number {
    return this.rules.tree.size.valueChars;
  }

  /** Estimated memory of all keys, directories and leases. After a large directory is removed, it falls with each `reclaim`. */
  get treeBytes(): number {
    return this.rules.tree.size.sizeBytes + this.rules.tree.leases.sizeBytes;
  }

  /** Estimated memory of the event history. */
  get historyBytes(): number {
    return this.changes.sizeBytes;
  }

  /**
   * Limits the events in the history to `limitBytes`; there is no byte limit by default. The oldest events are evicted
   * first, and the newest is always kept. Removed directories may use another quarter of the limit.
   *
   * Stores with the same limit keep the same events. The limit affects neither the tree nor the index.
   */
  limitHistory(limitBytes: number): void {
    this.#journal.limitHistory(limitBytes);
  }

  /**
   * Releases some nodes of removed directories and converts some values after a raise to level 3, in about a
   * millisecond. `deleteExpired` does the same.
   */
  reclaim(): void {
    this.rules.tree.reclaim();
  }

  /** Returns a file, or a directory with its visible children. */
  get(rawPath: string, options: GetOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    return this.#eventOf(this.#findToRead(path), path, options);
  }

  /**
   * Like {@link get}, but returns a large directory as a `Listing` that can be iterated while writes
   * continue. The caller must iterate to its end or close it. A sorted listing may skip nodes outside `page`.
   */
  read(
    rawPath: string,
    { recursive, sorted, hidden = false }: GetOptions,
    page: Page | null = null,
  ): StoreEvent | Listing {
    const path = canonicalPath(rawPath);
    const node = this.#findToRead(path);
    const options = { path, recursive, sorted, hidden, page };
    return (page?.lazy === true && node.isDirectory) || isLarge(node, recursive)
      ? new Listing(this.rules.tree, node, this.#journal.reachedIndex(), options, this.#now)
      : this.#eventOf(node, path, options);
  }

  /**
   * A fast read that creates no event. Returns the live file at a clean path, which is valid until the next
   * write. Returns null, without counting a read, if there is no such file, it has a TTL, or its value
   * exceeds `valueUnitsMax` UTF-16 units.
   */
  file(path: string, valueUnitsMax: number): NodeFields | null {
    const node = this.rules.tree.look(path);
    if (node === null || node.children !== null) return null;
    if (node.expiration !== null || node.stored.length > valueUnitsMax) return null;
    this.rules.stats.getsSuccess++;
    return node;
  }

  /** Returns the names of a directory's visible children, unordered, or none for a file. Counts as a read. */
  names(rawPath: string): string[] {
    const { children } = this.#findToRead(canonicalPath(rawPath));
    return [...(children?.keys() ?? [])].filter((name) => !isHiddenName(name));
  }

  /**
   * Iterates over the subtree at a clean path, including hidden nodes. Do not write during iteration. Not
   * counted as a read.
   */
  walk(path: string): Generator<WalkedNode, void, void> {
    return walk(this.rules.tree.find(path, this.rules.index), path);
  }

  /** Updates the read counters as {@link get} would, without building a result. */
  countRead(rawPath: string): void {
    this.#findToRead(canonicalPath(rawPath));
  }

  /**
   * Returns the value of the file at a clean path, or null if there is none. Not counted as a read.
   *
   * @throws {EtcdError} 104 if an ancestor is a file.
   */
  peek(path: string): string | null {
    const { node } = this.rules.tree.locate(path, this.rules.index);
    return node === null || node.isDirectory ? null : node.value;
  }

  /** Returns the node at a clean path, or null if there is none. Not counted as a read. */
  peekNode(path: string): NodeView | null {
    return this.rules.tree.at(path);
  }

  /** Returns the children of the directory at a clean path, or null. Not counted as a read. @internal */
  peekChildren(path: string): StoreNode["children"] {
    return this.rules.tree.at(path)?.children ?? null;
  }

  /** Returns up to `limit` nodes that expire at or before `cutoff`, unordered, without removing them. */
  overdue(cutoff: UnixNanos, limit: number): readonly OverdueNode[] {
    return this.rules.tree.expiring
      .dueBy(cutoff, limit)
      .map((node) => ({ path: pathOf(node), expiration: node.expiration ?? cutoff }));
  }

  /** Writes a file or creates a directory. Either replaces an existing file. */
  set(rawPath: string, options: SetOptions): StoreEvent {
    return this.#writer.set(rawPath, options);
  }

  /** Creates a file or directory. Fails if it already exists. */
  create(rawPath: string, options: CreateOptions): StoreEvent {
    return this.#writer.create(rawPath, options);
  }

  /** Updates an existing file, or the TTL of an existing directory. */
  update(rawPath: string, options: UpdateOptions): StoreEvent {
    return this.#writer.update(rawPath, options);
  }

  /** Writes an existing file if the condition holds. */
  compareAndSwap(rawPath: string, options: CompareAndSwapOptions): StoreEvent {
    return this.#writer.compareAndSwap(rawPath, options);
  }

  /** Removes a file, or a directory if the options allow it. */
  delete(rawPath: string, options: DeleteOptions): StoreEvent {
    return this.#writer.delete(rawPath, options);
  }

  /** Removes a file if the condition holds. */
  compareAndDelete(rawPath: string, options: Condition): StoreEvent {
    return this.#writer.compareAndDelete(rawPath, options);
  }

  /**
   * Applies all writes of a transaction if its checks hold and every write can succeed, and otherwise none. The
   * writes take consecutive indexes and form one event group. A failure is returned, not thrown.
   */
  transact(txn: Transaction): TxnResult {
    return this.#writer.transact(txn);
  }

  /**
   * Removes every node that expires at or before `cutoff`, earliest first, with one index and one event each.
   *
   * Keys never expire on their own. `cutoff` should be the leader's time, replicated through the raft log.
   */
  deleteExpired(cutoff: UnixNanos): void {
    this.#writer.deleteExpired(cutoff);
  }

  /**
   * Watches a key, which need not exist. Matching events in the history from `since` on are delivered first:
   * all of them for a stream, otherwise only the first.
   *
   * @throws {EtcdError} 401 if `since` is older than the history.
   */
  watch(rawPath: string, options: WatchOptions): Watcher {
    return this.#journal.watch(rawPath, options);
  }

  /**
   * Returns a copy-on-write view of the store. It copies only the leases and the sessions. Until the view is encoded or closed, each
   * write first saves the data that it overwrites.
   *
   * @param skipTo Shows the store as after {@link Store.skipTo}. Discard such a view if the store is written.
   */
  freeze(skipTo?: number): FrozenStore {
    return this.#snapshotter.freezeAt(skipTo, false);
  }

  /**
   * Like `freeze`, for a snapshot that only kv reads. From level 3 on, it has binary values as bytes and is not JSON.
   *
   * @internal
   */
  freezeRaw(skipTo?: number): FrozenStore {
    return this.#snapshotter.freezeAt(skipTo, true);
  }

  /**
   * Like `freezeRaw`, for a snapshot from which a member continues. At feature level 0, a snapshot stays equal to etcd's.
   * At level 3, it has the whole change log, and keeps the large values of the v2 history only within `historyBytes` of
   * memory or the log's own limit.
   *
   * @internal
   */
  freezeWithLog(historyBytes: number = SNAPSHOT_HISTORY_BYTES): FrozenStore {
    return this.#snapshotter.freezeWithLog(historyBytes);
  }

  /**
   * Like `freezeRaw`, without the file at a clean path, and with empty values in its events. Its sessions
   * have no outcomes. A replay of the WAL after a backup needs the rest, to skip the same writes as the members did.
   *
   * @internal
   */
  freezeWithout(secretPath: string): FrozenStore {
    return this.#snapshotter.freeze(this.#journal.history, {
      secretPath,
      sessions: this.sessions.saveWithoutOutcomes(),
    });
  }

  /**
   * Replaces the store's content with a snapshot from etcd or this package. Watchers receive the events they
   * missed. If the snapshot's history no longer has them, the watcher ends with an `error`.
   *
   * @throws {StoreDataError} If `data` is not a valid snapshot. The store is left unchanged.
   */
  recover(data: Uint8Array): void {
    this.#snapshotter.restore(readSnapshot(data, this.changes));
  }

  /**
   * Like `recover`, but awaits `pause` every few milliseconds, as {@link FrozenStore.encode} does. The
   * snapshot takes effect atomically at the end.
   *
   * @param data The snapshot, whole or in chunks. Chunks are copied and not retained.
   * @throws {StoreDataError} If the snapshot is invalid. Errors from `data` propagate.
   */
  async recoverInSlices(
    data: Uint8Array | AsyncIterable<Uint8Array>,
    options: { readonly pause: () => Promise<void> },
  ): Promise<void> {
    this.#snapshotter.restore(await readSnapshotInSlices(data, this.changes, options.pause));
  }

  /**
   * Replaces the store's content with an image. Watchers are handled as in `recover`, and the counters are
   * kept.
   */
  adopt({ tree, history, index }: StoreImage): void {
    this.#snapshotter.applyLevel(tree);
    this.#journal.replace(tree, history, index);
  }

  /**
   * Raises the index, clears the history and ends all sessions, for restoring a backup. A watch from `index` or earlier then fails
   * with error 401.
   */
  skipTo(index: number): void {
    assert(index >= this.rules.index, "the index never decreases");
    this.#journal.replace(this.rules.tree, EventHistory.after(index), index);
    if (this.featureLevel >= SESSIONS_LEVEL) this.sessions.load(this.sessions.saveEnded(index));
  }

  /**
   * Sets the index of the next write, for mirroring changes from another store. `index` must not be less than
   * the current index. Follow this call with the operation that made the original change.
   */
  follow(index: number): void {
    assert(index >= this.rules.index, "the followed index never decreases");
    this.rules.index = index - 1;
  }

  /** Expires the node at `path`, to mirror an expiration in another store. */
  expire(rawPath: string): StoreEvent {
    return this.#writer.expire(rawPath);
  }

  /** Removes an empty directory without an event, to mirror a store in which it no longer exists. */
  forget(rawPath: string): void {
    const node = this.rules.tree.find(canonicalPath(rawPath), this.rules.index);
    assert(node.children?.size === 0, "only an empty directory is forgotten");
    this.rules.tree.remove(node);
  }

  /** @internal Whether a watcher or a listener of the change log waits for changes. */
  get isWatched(): boolean {
    return this.#journal.watcherCount > 0 || this.changes.listeners.size > 0;
  }

  /** Returns the counters and the current number of watchers. */
  stats(): StoreStats {
    // As in etcd, the watcher count in snapshots is updated only here.
    this.rules.stats.watchers = this.#journal.watcherCount;
    return { ...this.rules.stats };
  }

  /** Throws if an invariant of the tree, the change log or the sessions is violated. For tests. */
  checkInvariants(): void {
    this.rules.tree.checkInvariants();
    this.changes.checkInvariants();
    this.sessions.checkInvariants();
  }

  #findToRead(path: string): StoreNode {
    const node = this.rules.find(path, "getsFail");
    this.rules.stats.getsSuccess++;
    return node;
  }

  #eventOf(node: StoreNode, path: string, options: GetOptions): StoreEvent {
    return new StoreEvent(
      "get",
      expandedExternOf(node, path, options, this.#now),
      null,
      this.rules.index,
      PLAIN,
    );
  }
}
