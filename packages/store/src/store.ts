// The v2 store: the entry point of this package.
//
//   request ─► Store ─► Tree          nodes, their TTL order and their leases
//                 ├───► EventHistory  the last 1,000 events
//                 └───► WatcherHub    registered watchers
//
// It behaves like etcd 2.3.8, except where a comment notes a deliberate difference. Hot path.

import { assert } from "./assert.ts";
import { EtcdError, ErrorCode } from "./errors.ts";
import { StoreEvent, type Action, type EventGroup } from "./event.ts";
import { EventHistory } from "./event-history.ts";
import { FrozenStore } from "./snapshot-writer.ts";
import { ChangeLog } from "./history/change-log.ts";
import type { StoreImage } from "./image.ts";
import { isLarge, Listing, type Page } from "./listing.ts";
import { addNamespaces, namespacePaths } from "./namespaces.ts";
import { isHiddenName, pathOf, type NodeView, type StoreNode } from "./node.ts";
import { expandedExternOf, externOf, removedExternOf, type NodeExtern, type Now } from "./node-extern.ts";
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
import { canonicalPath, inOrderName } from "./path.ts";
import type { NodeFields } from "./cow-view.ts";
import { readSnapshot, readSnapshotInSlices, type SnapshotState } from "./snapshot-reader.ts";
import { Rules } from "./preconditions.ts";
import type { StoreStats } from "./stats.ts";
import { NANOS_PER_SECOND, type UnixNanos } from "./timestamp.ts";
import { pathsBelow, type Tree } from "./tree.ts";
import { Leases, type LeasedFile } from "./txn/leases.ts";
import { planTransaction, type Step } from "./txn/planner.ts";
import type { Transaction, TxnResult } from "./txn/transaction.ts";
import { walk, type WalkedNode } from "./walk.ts";
import { QueuedWatcher, type Watcher } from "./watcher.ts";
import { WatcherHub } from "./watcher-hub.ts";

/** `set` and `create` treat expirations before this time (2000-01-01T00:00:00Z) as no TTL. */
const EARLIEST_EXPIRATION = 946_684_800_000_000_000n;

/**
 * The most descendant paths that the history records for a removed directory. Above this, every path is
 * assumed to have existed.
 */
const REMEMBERED_PATHS_MAX = 10_000;

const PLAIN = { refresh: false };

/**
 * The etcd v2 key space: files and directories with indexes, TTLs, conditional writes, an event history and
 * watches.
 *
 * Operations are synchronous and deterministic: the same calls in the same order produce the same state on
 * every member. `index` increases by one for each successful write and each expired node. Paths include the
 * namespace (`/1/foo`) and are cleaned.
 *
 * A failed operation throws {@link EtcdError} and changes only a failure counter. The README lists the error
 * codes.
 */
export class Store {
  /** Checks whether a write would succeed, without applying it. */
  readonly rules: Rules;
  /** The leases. A file joins one through `transact`, and any other write or a removal detaches it. */
  readonly leases: Leases;
  /**
   * The feature level that snapshots are marked with. Above 0, `CurrentVersion` is a string such as `"kv1"`,
   * which etcd and older releases fail to parse. Recovering from a snapshot sets it.
   */
  featureLevel = 0;
  /** The v2 history, extended by older events if it is given a limit. */
  readonly changes: ChangeLog;
  readonly #now: Now;
  readonly #hub = new WatcherHub();
  /** The group that is being applied. */
  #group: EventGroup | null = null;
  #history = new EventHistory();
  #historyLimitBytes = Number.POSITIVE_INFINITY;
  /** The snapshot format version, stored as `CurrentVersion`. */
  #version = 2;

  constructor(options: StoreOptions) {
    this.#now = options.now;
    this.changes = new ChangeLog(this.#history);
    const namespaces = namespacePaths(options.namespaces);
    this.rules = new Rules(new Set(["/", ...namespaces]));
    addNamespaces(this.rules.tree, namespaces);
    this.leases = new Leases(
      () => this.rules.tree,
      (action, files) => this.#removeLeased(action, files),
    );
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
   * first, and the newest is always kept. The paths of removed directories may use another quarter of the limit.
   *
   * Stores with the same limit keep the same events. The limit affects neither the tree nor the index.
   */
  limitHistory(limitBytes: number): void {
    this.#historyLimitBytes = limitBytes;
    this.#history.limit(limitBytes);
    this.changes.trim();
  }

  /** Releases some nodes of removed directories, in less than a millisecond. `deleteExpired` does the same. */
  reclaim(): void {
    this.rules.tree.size.settle();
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
  read(rawPath: string, { recursive, sorted }: GetOptions, page: Page | null = null): StoreEvent | Listing {
    const path = canonicalPath(rawPath);
    const node = this.#findToRead(path);
    const options = { path, recursive, sorted, page };
    return isLarge(node, recursive)
      ? new Listing(this.rules.tree, node, this.#reachedIndex(), options, this.#now)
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
    if (node.expiration !== null || node.value.length > valueUnitsMax) return null;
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

  /** @deprecated Use `peekNode`. */
  look(path: string): NodeView | null {
    return this.peekNode(path);
  }

  /** Returns up to `limit` nodes that expire at or before `cutoff`, unordered, without removing them. */
  overdue(cutoff: UnixNanos, limit: number): readonly OverdueNode[] {
    return this.rules.tree.expiring
      .dueBy(cutoff, limit)
      .map((node) => ({ path: pathOf(node), expiration: node.expiration ?? cutoff }));
  }

  /** Writes a file or creates a directory. Either replaces an existing file. */
  set(rawPath: string, options: SetOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const { dir, refresh } = options;
    const place = this.rules.placeToSet(path, options);
    const old = place.node;

    const index = this.rules.index + 1;
    const prevNode = old === null ? null : externOf(old, path, this.#now);
    const value = refresh && old !== null ? old.value : options.value;
    const expiration = permanentIfAncient(options.expiration);
    this.rules.stats.setsSuccess++;
    if (old !== null && !dir) {
      this.rules.tree.replaceFile(old, value, expiration, index);
      return this.#record("set", externOf(old, path, this.#now), prevNode, refresh);
    }
    if (old !== null) this.rules.tree.remove(old);
    const node = this.rules.tree.add(place, path, { dir, value, expiration }, index);
    return this.#record("set", externOf(node, path, this.#now), prevNode, refresh);
  }

  /** Creates a file or directory. Fails if it already exists. */
  create(rawPath: string, options: CreateOptions): StoreEvent {
    const index = this.rules.index + 1;
    const path = canonicalPath(options.unique ? `${rawPath}/${inOrderName(index)}` : rawPath);
    const place = this.rules.placeToCreate(path);
    const { dir, value } = options;
    const expiration = permanentIfAncient(options.expiration);
    const node = this.rules.tree.add(place, path, { dir, value, expiration }, index);
    this.rules.stats.createSuccess++;
    return this.#record("create", externOf(node, path, this.#now), null, false);
  }

  /** Updates an existing file, or the TTL of an existing directory. */
  update(rawPath: string, options: UpdateOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.rules.nodeToUpdate(path, options);
    this.rules.stats.updateSuccess++;
    return this.#overwrite("update", node, path, options);
  }

  /** Writes an existing file if the condition holds. */
  compareAndSwap(rawPath: string, options: CompareAndSwapOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.rules.nodeToSwap(path, options);
    this.rules.stats.compareAndSwapSuccess++;
    return this.#overwrite("compareAndSwap", node, path, options);
  }

  /** Removes a file, or a directory if the options allow it. */
  delete(rawPath: string, options: DeleteOptions): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.rules.nodeToDelete(path, options);
    this.rules.stats.deleteSuccess++;
    return this.#remove("delete", node, path);
  }

  /** Removes a file if the condition holds. */
  compareAndDelete(rawPath: string, options: Condition): StoreEvent {
    const path = canonicalPath(rawPath);
    const node = this.rules.matching(path, options, "compareAndDeleteFail");
    this.rules.stats.compareAndDeleteSuccess++;
    return this.#remove("compareAndDelete", node, path);
  }

  /**
   * Applies all writes of a transaction if its checks hold and every write can succeed, and otherwise none. The
   * writes take consecutive indexes and form one event group. A failure is returned, not thrown.
   */
  transact(txn: Transaction): TxnResult {
    const reads = txn.reads.map(canonicalPath).map((path) => {
      const node = this.rules.tree.look(path);
      return node === null ? null : externOf(node, path, this.#now);
    });
    const plan = planTransaction(this.rules, txn);
    if (!Array.isArray(plan)) return { index: this.index, reads, writes: [], failure: plan };
    const steps = plan.filter(({ modifiedIndex }) => modifiedIndex !== null);
    this.#applyGroup(steps, (step) => this.#applyStep(step, txn.time));
    const writes = plan.map(({ path, modifiedIndex }) => ({ path, modifiedIndex }));
    return { index: this.index, reads, writes, failure: null };
  }

  /**
   * Removes every node that expires at or before `cutoff`, earliest first, with one index and one event each.
   *
   * Keys never expire on their own. `cutoff` should be the leader's time, replicated through the raft log.
   */
  deleteExpired(cutoff: UnixNanos): void {
    this.rules.tree.size.settle();
    for (;;) {
      const node = this.rules.tree.expiring.top();
      if (node === null || node.expiration === null || node.expiration > cutoff) return;
      this.rules.stats.expireCount++;
      this.#remove("expire", node, pathOf(node));
    }
  }

  /**
   * Watches a key, which need not exist. Matching events in the history from `since` on are delivered first:
   * all of them for a stream, otherwise only the first.
   *
   * @throws {EtcdError} 401 if `since` is older than the history.
   */
  watch(rawPath: string, options: WatchOptions): Watcher {
    const path = canonicalPath(rawPath);
    const { recursive, stream } = options;
    const since = Number(options.since) === 0 ? this.rules.index + 1 : Number(options.since);
    const limit = stream ? Number.MAX_SAFE_INTEGER : 1;
    const backlog = this.#history.scan(path, { recursive, since, limit }, this.rules.index);
    const watcher = new QueuedWatcher(
      path,
      { recursive, stream, since },
      this.rules.index,
      backlog,
      this.#hub,
    );
    if (!watcher.ended) this.#hub.add(watcher);
    return watcher;
  }

  /**
   * Returns a copy-on-write view of the store. It copies only the list of leases. Until the view is encoded or closed, each
   * write first saves the data that it overwrites.
   *
   * @param skipTo Shows the store as after {@link Store.skipTo}. Discard such a view if the store is written.
   */
  freeze(skipTo?: number): FrozenStore {
    return new FrozenStore(this.rules.tree, {
      index: skipTo ?? this.#reachedIndex(),
      version: this.#version,
      featureLevel: this.featureLevel,
      history: (skipTo === undefined ? this.#history : EventHistory.after(skipTo)).state(),
      stats: { ...this.rules.stats },
    });
  }

  /**
   * Replaces the store's content with a snapshot from etcd or this package. Watchers receive the events they
   * missed. If the snapshot's history no longer has them, the watcher ends with an `error`.
   *
   * @throws {StoreDataError} If `data` is not a valid snapshot. The store is left unchanged.
   */
  recover(data: Uint8Array): void {
    this.#take(readSnapshot(data));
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
    this.#take(await readSnapshotInSlices(data, options.pause));
  }

  #take(state: SnapshotState): void {
    this.rules.stats = state.stats;
    this.#version = state.version;
    this.featureLevel = state.featureLevel;
    this.#replace(state.tree, new EventHistory(state.history), state.index);
  }

  /**
   * Replaces the store's content with an image. Watchers are handled as in `recover`, and the counters are
   * kept.
   */
  adopt({ tree, history, index }: StoreImage): void {
    this.#replace(tree, history, index);
  }

  /**
   * Raises the index and clears the history, for restoring a backup. A watch from `index` or earlier then fails
   * with error 401.
   */
  skipTo(index: number): void {
    assert(index >= this.rules.index, "the index never decreases");
    this.#replace(this.rules.tree, EventHistory.after(index), index);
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
    const path = canonicalPath(rawPath);
    const node = this.rules.tree.find(path, this.rules.index);
    this.rules.stats.expireCount++;
    return this.#remove("expire", node, path);
  }

  /** Removes an empty directory without an event, to mirror a store in which it no longer exists. */
  forget(rawPath: string): void {
    const node = this.rules.tree.find(canonicalPath(rawPath), this.rules.index);
    assert(node.children?.size === 0, "only an empty directory is forgotten");
    this.rules.tree.remove(node);
  }

  #replace(tree: Tree, history: EventHistory, index: number): void {
    const [before, seen] = [this.rules.tree, this.rules.index];
    this.rules.tree = tree;
    this.#history = history;
    this.rules.index = index;
    this.changes.replace(history, seen > 0 && index >= seen && history.startIndex <= seen + 1);
    if (this.#hub.count > 0) this.#hub.catchUp((watcher) => this.#missedBy(watcher, before, seen));
    this.limitHistory(this.#historyLimitBytes);
  }

  /** Returns the counters and the current number of watchers. */
  stats(): StoreStats {
    // As in etcd, the watcher count in snapshots is updated only here.
    this.rules.stats.watchers = this.#hub.count;
    return { ...this.rules.stats };
  }

  /** Throws if a tree invariant is violated. For tests. */
  checkInvariants(): void {
    this.rules.tree.checkInvariants();
  }

  /**
   * Returns the events that a watcher missed after `seen`, the index of the old tree, or an error if they are
   * unknown.
   */
  #missedBy(watcher: QueuedWatcher, before: Tree, seen: number): readonly StoreEvent[] | EtcdError {
    if (this.rules.index < seen) return new EtcdError(ErrorCode.WatcherCleared, "", this.rules.index);
    const { path, recursive, stream } = watcher;
    const since = Math.max(seen + 1, watcher.since);
    const limit = stream ? Number.MAX_SAFE_INTEGER : 1;
    try {
      return this.#history.scan(path, { recursive, since, limit }, this.rules.index);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return isSameFile(before.at(path), this.rules.tree.at(path)) ? [] : error;
    }
  }

  /** Applies changes that take one index each as one event group. */
  #applyGroup<Change>(changes: readonly Change[], apply: (change: Change) => void): void {
    this.#group = { from: this.index + 1, through: this.index + changes.length };
    for (const change of changes) apply(change);
    this.#group = null;
    this.#hub.endGroup();
  }

  #applyStep({ path, node: old, write }: Step, time: UnixNanos): void {
    const { op, value, ttl, lease } = write;
    const { tree, stats } = this.rules;
    if (op === "delete") {
      assert(old !== null, "a delete that takes an index has a node");
      stats.deleteSuccess++;
      this.#remove("delete", old, path);
      return;
    }
    const index = this.index + 1;
    const expiration = ttl === 0 ? null : permanentIfAncient(time + BigInt(ttl) * NANOS_PER_SECOND);
    const prevNode = old === null ? null : externOf(old, path, this.#now);
    if (old !== null) tree.replaceFile(old, value, expiration, index);
    const node = old ?? tree.add(tree.locate(path, index), path, { dir: false, value, expiration }, index);
    if (lease !== null) tree.leases.attach(node, lease);
    stats[op === "set" ? "setsSuccess" : "createSuccess"]++;
    this.#record(op === "set" ? "set" : "create", externOf(node, path, this.#now), prevNode, false);
  }

  #removeLeased(action: "delete" | "expire", files: readonly LeasedFile[]): void {
    this.rules.stats[action === "delete" ? "deleteSuccess" : "expireCount"] += files.length;
    this.#applyGroup(files, ({ node, path }) => this.#remove(action, node, path));
  }

  #overwrite(action: Action, node: StoreNode, path: string, options: UpdateOptions): StoreEvent {
    const prevNode = externOf(node, path, this.#now);
    const index = this.rules.index + 1;
    this.rules.tree.write(node, options.refresh ? node.value : options.value, options.expiration, index);
    const shown = externOf(node, path, this.#now);
    // For a directory, the event has the new index but the node keeps its old one.
    const shownNode = node.isDirectory ? { ...shown, modifiedIndex: index } : shown;
    return this.#record(action, shownNode, prevNode, options.refresh);
  }

  #remove(action: Action, node: StoreNode, path: string): StoreEvent {
    const prevNode = externOf(node, path, this.#now);
    this.rules.tree.remove(node);
    const index = ++this.rules.index;
    const shown = removedExternOf(node, path, { index, isExpiry: action === "expire" });
    const event = new StoreEvent(action, shown, prevNode, index, { refresh: false, group: this.#group });
    const remembered = node.isDirectory ? pathsBelow(node, path, REMEMBERED_PATHS_MAX) : null;
    this.#history.add(event, remembered);
    this.changes.trim();
    if (this.#hub.count === 0) return event;
    // For a very large directory, check only the watched paths.
    const removed = node.isDirectory ? (remembered ?? this.#hub.pathsBelow(path, node)) : null;
    this.#hub.notify(event, removed);
    return event;
  }

  /** Advances the index, records the event and notifies watchers. */
  #record(action: Action, node: NodeExtern, prevNode: NodeExtern | null, refresh: boolean): StoreEvent {
    this.rules.index++;
    const event = new StoreEvent(action, node, prevNode, this.rules.index, { refresh, group: this.#group });
    this.#history.add(event, null);
    this.changes.trim();
    if (!refresh) this.#hub.notify(event, null);
    return event;
  }

  /** Returns the highest index reached. `follow` may have set `rules.index` one lower. */
  #reachedIndex(): number {
    return Math.max(this.rules.index, this.#history.lastIndex);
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

/**
 * Reports whether a file is unchanged. Every write and creation has its own index, so comparing indexes
 * suffices.
 */
function isSameFile(a: StoreNode | null, b: StoreNode | null): boolean {
  if (a === null || b === null || a.isDirectory || b.isDirectory) return false;
  return a.createdIndex === b.createdIndex && a.modifiedIndex === b.modifiedIndex;
}

function permanentIfAncient(expiration: UnixNanos | null): UnixNanos | null {
  return expiration !== null && expiration < EARLIEST_EXPIRATION ? null : expiration;
}
