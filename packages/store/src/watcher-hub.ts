// Dispatches events to watchers by looking up the event's key and each of its ancestors.

import { ErrorCode, EtcdError } from "./errors.ts";
import type { StoreEvent } from "./event.ts";
import { EVENT_BYTES } from "./memory-cost.ts";
import { descendantOf, type StoreNode } from "./node.ts";
import { isBelow, isHiddenBelow } from "./path.ts";
import { pathsBelow } from "./tree.ts";
import { WATCHER_QUEUE_LIMIT, type QueuedWatcher, type WatcherOwner } from "./watcher.ts";

/**
 * For longer keys, scan the watched paths instead. Each ancestor lookup costs time proportional to its
 * length.
 */
const LONG_PATH = 4_096;

/** An event's place in a queue, with the queue's spare capacity. */
const QUEUE_SLOT_BYTES = 12;

/** Indexes watchers by path. Each watcher receives each event at most once, in index order. */
export class WatcherHub implements WatcherOwner {
  burstBytes = 0;
  /** Consumers cannot run during a mass delete, so the hub itself has to bound what it queues. */
  burstLimitBytes: number = Number.POSITIVE_INFINITY;
  readonly #byPath = new Map<string, Set<QueuedWatcher>>();
  #count = 0;
  /** The watchers to wake when the current event group is complete. */
  readonly #deferred = new Set<QueuedWatcher>();

  /** The number of registered watchers. */
  get count(): number {
    return this.#count;
  }

  add(watcher: QueuedWatcher): void {
    const set = this.#byPath.get(watcher.path);
    if (set === undefined) this.#byPath.set(watcher.path, new Set([watcher]));
    else set.add(watcher);
    this.#count++;
  }

  /** Unregisters a watcher, if it is registered. */
  remove(watcher: QueuedWatcher): void {
    const set = this.#byPath.get(watcher.path);
    if (set === undefined || !set.delete(watcher)) return;
    this.#count--;
    if (set.size === 0) this.#byPath.delete(watcher.path);
  }

  /** Delivers each watcher's missed events, or fails the watcher if they are unknown. */
  catchUp(missedBy: (watcher: QueuedWatcher) => readonly StoreEvent[] | EtcdError): void {
    const ready: QueuedWatcher[] = [];
    for (const watcher of [...this.#byPath.values()].flatMap((set) => [...set])) {
      const missed = missedBy(watcher);
      if (missed instanceof EtcdError) watcher.fail(missed);
      else if (missed.length > 0) watcher.catchUp(missed);
      else continue;
      ready.push(watcher);
    }
    wake(ready);
  }

  /** Returns paths that existed under the directory removed from `path`, including all that are watched. */
  pathsBelow(path: string, removed: StoreNode): Iterable<string> {
    // Visit the descendants or the watched paths, whichever are fewer.
    return (
      pathsBelow(removed, path, this.#byPath.size) ??
      [...this.#byPath.keys()].filter(
        (watched) =>
          isBelow(watched, path) && descendantOf(removed, watched.slice(path.length + 1)) !== undefined,
      )
    );
  }

  /**
   * Queues an event for the watchers of its key, its ancestors and `removedPaths`, the descendants of a
   * removed directory. `onReady` callbacks run only after the event, or the last event of its group, is queued
   * everywhere. A callback therefore never sees half a transaction.
   */
  notify(event: StoreEvent, removedPaths: Iterable<string> | null): void {
    if (this.#count === 0) return;
    const ready = this.#offerEverywhere(event, removedPaths);
    if (ready.length === 0) return;
    this.burstBytes += EVENT_BYTES + event.node.key.length + ready.length * QUEUE_SLOT_BYTES;
    if (this.burstBytes > this.burstLimitBytes) this.#failLongQueues(event, ready);
    if (event.groupFrom === event.groupThrough) wake(ready);
    else for (const watcher of ready) this.#deferred.add(watcher);
  }

  /** Wakes the watchers that have received events of a group. Call it after the group's last event. */
  endGroup(): void {
    if (this.#deferred.size === 0) return;
    const ready = [...this.#deferred];
    this.#deferred.clear();
    wake(ready);
  }

  #failLongQueues({ groupThrough }: StoreEvent, ready: QueuedWatcher[]): void {
    const cause = "the watch has more events than fit into memory";
    const error = new EtcdError(ErrorCode.EventIndexCleared, cause, groupThrough);
    for (const watcher of [...this.#byPath.values()].flatMap((set) => [...set])) {
      if (watcher.liveCount <= WATCHER_QUEUE_LIMIT) continue;
      watcher.fail(error);
      watcher.discard();
      ready.push(watcher);
    }
    this.burstBytes = 0;
  }

  #offerEverywhere(event: StoreEvent, removedPaths: Iterable<string> | null): QueuedWatcher[] {
    const ready: QueuedWatcher[] = [];
    if (removedPaths !== null) {
      for (const path of removedPaths) this.#offerRemoval(event, path, ready);
    }
    const key = event.node.key;
    if (key.length > LONG_PATH) {
      for (const path of this.#byPath.keys())
        if (path === key || isBelow(key, path)) this.#offerAt(event, path, ready);
      return ready;
    }
    this.#offerAt(event, "/", ready);
    for (let end = key.indexOf("/", 1); end !== -1; end = key.indexOf("/", end + 1)) {
      this.#offerAt(event, key.slice(0, end), ready);
    }
    if (key.length > 1) this.#offerAt(event, key, ready);
    return ready;
  }

  /** Notifies all watchers of a removed directory's descendant, even a hidden one. */
  #offerRemoval(event: StoreEvent, path: string, ready: QueuedWatcher[]): void {
    const set = this.#byPath.get(path);
    if (set === undefined) return;
    for (const watcher of set) offer(watcher, event, ready);
  }

  #offerAt(event: StoreEvent, path: string, ready: QueuedWatcher[]): void {
    const set = this.#byPath.get(path);
    if (set === undefined) return;
    const isKey = path.length === event.node.key.length;
    const isHidden = !isKey && isHiddenBelow(event.node.key, path);
    for (const watcher of set) {
      if (isKey || (watcher.recursive && (watcher.hidden || !isHidden))) offer(watcher, event, ready);
    }
  }
}

function offer(watcher: QueuedWatcher, event: StoreEvent, ready: QueuedWatcher[]): void {
  if (event.node.modifiedIndex < watcher.since) return;
  if (watcher.onEvent !== null) return watcher.onEvent(event);
  watcher.offer(event);
  ready.push(watcher);
}

function wake(watchers: readonly QueuedWatcher[]): void {
  for (let i = 0; i < watchers.length; i++) watchers[i]?.onReady?.();
}
