// Derives the events of the flat key space from the change log, one revision at a time.
//
// Directories, hidden files, TTL refreshes and moves to `~value` have no events. A removed directory has one for each of
// its keys. If a transaction removes a directory and writes one of its keys again, that key has one update.

import { compareText } from "@kv/shared/byte-strings";
import { storedValueOf } from "../binary-extern.ts";
import type { StoreEvent } from "../event.ts";
import type { ChangeLog } from "../history/change-log.ts";
import { StoreNode } from "../node.ts";
import type { NodeExtern } from "../node-extern.ts";
import { isValuePath, keyOfStorePath } from "../key-space/key-mapping.ts";
import { keyValueOf } from "./key-values.ts";
import { clip, includes, sliceBudget, walkKeys, type Visitor } from "./key-walk.ts";
import type { KeyValue } from "./requests.ts";
import { valueFileOf } from "../key-space/slots.ts";
import { boundsBelow, keyPrefixOf, type Bounds } from "../key-space/bounds.ts";

/** The number of events between two pauses. */
const SLICE_EVENTS = 2_048;

/** The large groups of each `ChangeLog.generation`, by revision. */
const largeGroups = new WeakMap<object, Map<number, WeakRef<RevisionGroup>>>();

export interface KeyChange {
  readonly isDelete: boolean;
  /** For a delete, only the key and the modify revision are set. */
  readonly kv: KeyValue;
  /** The key before this revision. Null if it did not exist, or if this change creates it. */
  readonly prevKv: KeyValue | null;
}

/** An event that may change keys. */
interface Entry {
  readonly event: StoreEvent;
  readonly key: string;
  /** The content of a removed directory, if the log has it. */
  readonly directory: StoreNode | null;
}

/**
 * The events of one revision. It stays valid while the store changes. A large one is read from the log on demand, in
 * slices that are sorted by key, so that each of many readers visits only its own range.
 */
export class RevisionGroup {
  readonly revision: number;
  readonly #log: ChangeLog;
  readonly #slices: { readonly files: readonly Entry[]; readonly directories: readonly Entry[] }[] = [];
  /** The entries after the last slice, in the order of their events. */
  readonly #entries: Entry[] = [];
  /** The keys that are deleted only to be written again. */
  #rewritten: Set<string | null> | null = null;
  #readThrough = 0;

  constructor(log: ChangeLog, revision: number) {
    this.#log = log;
    this.revision = revision;
  }

  /** Yields the groups from a revision on, which must be at least `log.startIndex`. Do not write during iteration. */
  static *from(log: ChangeLog, revision: number): Generator<RevisionGroup, void, void> {
    for (let [first] = log.from(revision); first !== undefined;) {
      let group: RevisionGroup | null = null;
      for (const event of log.from(first.groupFrom)) {
        group ??= new RevisionGroup(log, event.groupThrough);
        group.#add(event);
        if (event.groupThrough - event.groupFrom >= SLICE_EVENTS) break;
        if (event.etcdIndex < event.groupThrough) continue;
        yield group;
        group = null;
      }
      if (group === null) return;
      yield sharedGroup(log, group);
      [first] = log.from(group.revision + 1);
    }
  }

  /**
   * Yields the changes within `bounds` in order, and null after each slice of work. Returns false if the log no longer
   * has one of them, or if it is from before feature level 2.
   */
  *changes(bounds: Bounds): Generator<KeyChange | null, boolean, void> {
    const { revision } = this;
    if (this.#readThrough < revision) yield null;
    for (; this.#readThrough < revision; yield null) if (!this.#readSlice()) return false;
    const history = new GroupHistory(revision, this.#rewritten);
    let count = 0;
    for (const entry of this.#slices.length === 0 ? this.#entries : this.#entriesNear(bounds)) {
      if (++count % SLICE_EVENTS === 0) yield null;
      const { event, key } = entry;
      const { node, prevNode } = event;
      if (event.isDirectoryRemoval()) {
        if (!(yield* this.#removedKeys(entry, bounds, history))) return false;
      } else if (includes(bounds, key)) {
        if ((prevNode ?? node).version === undefined || this.#log.isLost(event)) return false;
        const previous = prevNode === null ? null : keyValueOfExtern(key, prevNode);
        const change =
          node.dir || node.version === undefined
            ? history.deleted(previous!)
            : history.put(keyValueOfExtern(key, node), previous);
        if (change !== null) yield change;
      }
    }
    return true;
  }

  #add(event: StoreEvent): void {
    const { action, node, prevNode } = event;
    this.#readThrough = event.etcdIndex;
    if (event.etcdIndex > event.groupFrom && isMove(event)) {
      if (this.#entries.at(-1)?.event.etcdIndex === event.etcdIndex - 1) this.#entries.pop();
      return;
    }
    if (
      action === "set" &&
      prevNode === null &&
      !node.dir &&
      (node.createRevision ?? this.revision) < this.revision
    )
      (this.#rewritten ??= new Set()).add(keyOfStorePath(node.key));
    const key = changedKeyOf(event);
    if (key === null) return;
    const removed = event.isDirectoryRemoval() ? this.#log.removedBy(event) : null;
    this.#entries.push({ event, key, directory: removed instanceof StoreNode ? removed : null });
  }

  /** Returns false if the log has lost the events. */
  #readSlice(): boolean {
    const through = Math.min(this.#readThrough + SLICE_EVENTS, this.revision);
    for (const event of this.#log.from(this.#readThrough + 1)) {
      if (event.etcdIndex > through || event.etcdIndex !== this.#readThrough + 1) break;
      this.#add(event);
    }
    if (this.#readThrough < through) return false;
    const entries = this.#entries.splice(0, this.#entries.length - 1); // the last one may be the start of a move
    const files = entries.filter(({ event }) => !event.isDirectoryRemoval());
    const directories = entries.filter(({ event }) => event.isDirectoryRemoval());
    this.#slices.push({ files: files.toSorted((a, b) => compareText(a.key, b.key)), directories });
    return true;
  }

  /** Yields the entries that may be within `bounds`, in the order of their events. */
  *#entriesNear({ from, to }: Bounds): Generator<Entry, void, void> {
    for (const { files, directories } of this.#slices) {
      const entries = files.slice(
        positionOf(files, from),
        to === null ? files.length : positionOf(files, to),
      );
      yield* entries.concat(directories).toSorted((a, b) => a.event.etcdIndex - b.event.etcdIndex);
    }
    yield* this.#entries;
  }

  *#removedKeys(
    { event, key: ownKey, directory }: Entry,
    bounds: Bounds,
    history: GroupHistory,
  ): Generator<KeyChange | null, boolean, void> {
    const prefix = keyPrefixOf(event.node.key);
    if (!includes(bounds, ownKey) && clip(bounds, prefix) === null) return true;
    if (directory === null || event.prevNode?.version === undefined) return false;
    const changes: KeyChange[] = [];
    const file = (key: string, removed: StoreNode): true => {
      const change = history.deleted(keyValueOf(key, removed));
      if (change !== null) changes.push(change);
      return true;
    };
    let isFirst = true;
    for (const _ of walkRemoved(directory, event.node.key, bounds, file)) {
      if (!isFirst) yield null;
      isFirst = false;
      yield* changes.splice(0);
    }
    return true;
  }
}

/** Returns the copy of a large group that other readers hold, or else registers this one. */
function sharedGroup(log: ChangeLog, group: RevisionGroup): RevisionGroup {
  const groups = largeGroups.get(log.generation) ?? new Map<number, WeakRef<RevisionGroup>>();
  const shared = groups.get(group.revision)?.deref();
  if (shared !== undefined) return shared;
  for (const revision of groups.keys()) if (revision < log.startIndex) groups.delete(revision);
  largeGroups.set(log.generation, groups.set(group.revision, new WeakRef(group)));
  return group;
}

/** Relates the changes of one key within a revision. */
class GroupHistory {
  readonly #revision: number;
  /** The state before the revision of each key that has been written, or that is deleted only to be written again. */
  readonly #before = new Map<string, KeyValue | null>();
  readonly #rewritten: ReadonlySet<string | null> | null;

  constructor(revision: number, rewritten: ReadonlySet<string | null> | null) {
    this.#revision = revision;
    this.#rewritten = rewritten;
  }

  put(kv: KeyValue, previous: KeyValue | null): KeyChange {
    const prevKv = previous ?? (kv.version > 1 ? (this.#before.get(kv.key) ?? null) : null);
    this.#before.set(kv.key, prevKv);
    return { isDelete: false, kv, prevKv };
  }

  deleted(previous: KeyValue): KeyChange | null {
    const { key } = previous;
    if (this.#rewritten?.has(key) === true) {
      this.#before.set(key, previous);
      return null;
    }
    const modRevision = this.#revision;
    const prevKv = previous.modRevision === modRevision ? (this.#before.get(key) ?? null) : previous;
    return deletionOf(key, modRevision, prevKv);
  }
}

export function deletionOf(key: string, modRevision: number, prevKv: KeyValue | null): KeyChange {
  const kv = { key, value: "", createRevision: 0, modRevision, version: 0, lease: null };
  return { isDelete: true, kv, prevKv };
}

/** Visits the keys within `bounds` of a visible directory that was at `path`. Yields the work of each slice after it. */
export function* walkRemoved(
  directory: StoreNode,
  path: string,
  bounds: Bounds,
  file: Visitor["file"],
): Generator<number, void, void> {
  const [ownKey, ownFile, prefix] = [keyOfStorePath(path) ?? "", valueFileOf(directory), keyPrefixOf(path)];
  if (ownFile !== null && includes(bounds, ownKey)) file(ownKey, ownFile, "", ownKey);
  const position = prefix === "" ? "relative" : "inner";
  for (let from: string | null = bounds.from; from !== null;) {
    const rest = clip({ from, to: bounds.to }, prefix);
    const budget = sliceBudget();
    const { left } = budget;
    from = rest && walkKeys([{ directory, prefix, position, ...rest }], budget, { file });
    yield left - budget.left;
  }
}

/** Returns the ranges in which an event may change keys. */
export function boundsTouchedBy(event: StoreEvent): Bounds[] {
  const key = changedKeyOf(event);
  if (key === null) return [];
  const own = { from: key, to: `${key}\0` };
  return event.isDirectoryRemoval() ? [own, ...boundsBelow(event.node.key)] : [own];
}

export function keyValueOfExtern(key: string, node: NodeExtern): KeyValue {
  const { createRevision = 0, modRevision = 0, version = 0, lease = null } = node;
  return { key, value: storedValueOf(node) ?? "", createRevision, modRevision, version, lease };
}

/** Returns the key of an event's file or removed directory, or null if the event changes no key. */
function changedKeyOf(event: StoreEvent): string | null {
  const { node, prevNode, groupThrough } = event;
  const isRefresh = !node.dir && node.version !== undefined && node.modRevision !== groupThrough;
  const hasNoKeys = event.isDirectoryRemoval()
    ? prevNode?.version === 0
    : (prevNode ?? node).dir || isRefresh;
  return hasNoKeys ? null : keyOfStorePath(node.key);
}

/** Returns the position of the first entry whose key is at least `key`. */
function positionOf(entries: readonly Entry[], key: string): number {
  let start = 0;
  for (let end = entries.length; start < end;) {
    const middle = (start + end) >>> 1;
    if (compareText(entries[middle]!.key, key) < 0) start = middle + 1;
    else end = middle;
  }
  return start;
}

/** Reports whether the next event of a group completes a move. Any other `create` in a group has an in-order name. */
export function isMove(next: StoreEvent | undefined): boolean {
  return next?.action === "create" && isValuePath(next.node.key);
}
