// Turns each change of the tree into an event: assigns its index, adds it to the history and notifies watchers.

import { EtcdError, ErrorCode } from "./errors.ts";
import { StoreEvent, type Action, type EventGroup } from "./event.ts";
import { EventHistory } from "./event-history.ts";
import { ChangeLog } from "./history/change-log.ts";
import type { SavedLog } from "./history/log-snapshots.ts";
import type { StoreNode } from "./node.ts";
import { removedExternOf, type NodeExtern } from "./node-extern.ts";
import type { WatchOptions } from "./options.ts";
import { canonicalPath } from "./path.ts";
import type { Rules } from "./preconditions.ts";
import type { Tree } from "./tree.ts";
import { QueuedWatcher, type Watcher } from "./watcher.ts";
import { WatcherHub } from "./watcher-hub.ts";

/** What watchers may queue in one burst, as a multiple of the history's limit. */
const BURST = { ratio: 2, minBytes: 8 * 1024 * 1024 };

/** The event history and the watchers of one store. */
export class Journal {
  readonly changes: ChangeLog;
  readonly #rules: Rules;
  readonly #hub = new WatcherHub();
  /** The group that is being applied. */
  #group: EventGroup | null = null;
  #history = new EventHistory();
  #historyLimitBytes = Number.POSITIVE_INFINITY;

  constructor(rules: Rules) {
    this.#rules = rules;
    this.changes = new ChangeLog(this.#history);
  }

  /** The v2 history, which snapshots include. */
  get history(): EventHistory {
    return this.#history;
  }

  get watcherCount(): number {
    return this.#hub.count;
  }

  /** The revision of the next change: the last index of its group. */
  get nextRevision(): number {
    return this.#group?.through ?? this.#rules.index + 1;
  }

  /** Advances the index, records the event and notifies watchers. */
  record(action: Action, node: NodeExtern, prevNode: NodeExtern | null, refresh: boolean): StoreEvent {
    this.#rules.index++;
    const event = new StoreEvent(action, node, prevNode, this.#rules.index, { refresh, group: this.#group });
    this.changes.add(event, null);
    if (!refresh) this.#hub.notify(event, null);
    return event;
  }

  /** Like `record`, for a node that has been removed from the tree. */
  recordRemoval(action: Action, node: StoreNode, path: string, prevNode: NodeExtern): StoreEvent {
    const index = ++this.#rules.index;
    const shown = removedExternOf(node, path, { index, isExpiry: action === "expire" });
    const event = new StoreEvent(action, shown, prevNode, index, { refresh: false, group: this.#group });
    this.changes.add(event, node.isDirectory ? node : null);
    if (this.#hub.count === 0) return event;
    this.#hub.notify(event, node.isDirectory ? this.#hub.pathsBelow(path, node) : null);
    return event;
  }

  /** Implements `Store.watch`. */
  watch(rawPath: string, options: WatchOptions): Watcher {
    const path = canonicalPath(rawPath);
    const { recursive, hidden = false, stream } = options;
    const since = Number(options.since) === 0 ? this.#rules.index + 1 : Number(options.since);
    const limit = stream ? Number.MAX_SAFE_INTEGER : 1;
    const backlog = this.#history.scan(
      path,
      { recursive, hidden, since, limit },
      this.#rules.index,
      this.changes,
    );
    const watcher = new QueuedWatcher(
      path,
      { recursive, hidden, stream, since },
      this.#rules.index,
      backlog,
      this.#hub,
    );
    if (!watcher.ended) this.#hub.add(watcher);
    return watcher;
  }

  /** Applies changes that take one index each as one event group. */
  applyGroup<Change>(changes: readonly Change[], apply: (change: Change) => void): void {
    this.#group = { from: this.#rules.index + 1, through: this.#rules.index + changes.length };
    for (const change of changes) apply(change);
    this.#group = null;
    this.#hub.endGroup();
  }

  /** Implements `Store.limitHistory`. */
  limitHistory(limitBytes: number): void {
    this.#historyLimitBytes = limitBytes;
    this.#hub.burstLimitBytes = Math.max(BURST.minBytes, limitBytes * BURST.ratio);
    this.#history.limit(limitBytes);
    this.changes.trim();
  }

  /** Switches to another tree and its history, and delivers the events that watchers missed. */
  replace(tree: Tree, history: EventHistory, index: number, log?: SavedLog): void {
    const [before, seen] = [this.#rules.tree, this.#rules.index];
    before.isReplaced = before !== tree;
    this.#rules.tree = tree;
    this.#history = history;
    this.#rules.index = index;
    this.changes.restore(history, seen > 0 && index >= seen && history.startIndex <= seen + 1, log);
    if (this.#hub.count > 0) this.#hub.catchUp((watcher) => this.#missedBy(watcher, before, seen));
    this.limitHistory(this.#historyLimitBytes);
  }

  /** Returns the highest index reached. `follow` may have set `rules.index` one lower. */
  reachedIndex(): number {
    return Math.max(this.#rules.index, this.#history.lastIndex);
  }

  /**
   * Returns the events that a watcher missed after `seen`, the index of the old tree, or an error if they are
   * unknown.
   */
  #missedBy(watcher: QueuedWatcher, before: Tree, seen: number): readonly StoreEvent[] | EtcdError {
    if (this.#rules.index < seen) return new EtcdError(ErrorCode.WatcherCleared, "", this.#rules.index);
    const { path, recursive, hidden, stream } = watcher;
    const since = Math.max(seen + 1, watcher.since);
    const limit = stream ? Number.MAX_SAFE_INTEGER : 1;
    try {
      return this.#history.scan(path, { recursive, hidden, since, limit }, this.#rules.index, this.changes);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return isSameFile(before.at(path), this.#rules.tree.at(path)) ? [] : error;
    }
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
