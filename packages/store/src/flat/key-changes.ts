// Derives the events of the flat key space from the change log, one revision at a time. Hot path.
//
// Directories, hidden files, TTL refreshes and moves to `~value` have no events. A removed directory has one for each of
// its keys. If a transaction removes a directory and writes one of its keys again, that key has one update.

import type { StoreEvent } from "../event.ts";
import type { ChangeLog } from "../history/change-log.ts";
import { StoreNode } from "../node.ts";
import type { NodeExtern } from "../node-extern.ts";
import { KEYS_ROOT, keyOfStorePath, RELATIVE_NAME, VALUE_NAME } from "./key-mapping.ts";
import { clip, includes, sliceBudget, walkKeys, type Bounds } from "./key-walk.ts";
import type { KeyValue } from "./requests.ts";
import { createRevisionOf, modRevisionOf, versionOf } from "./revisions.ts";
import { valueFileOf } from "./slots.ts";

/** The number of events between two pauses. */
const SLICE_EVENTS = 2_048;

const RELATIVE_ROOT = `${KEYS_ROOT}/${RELATIVE_NAME}`;

export interface KeyChange {
  readonly isDelete: boolean;
  /** For a delete, only the key and the modify revision are set. */
  readonly kv: KeyValue;
  /** The key before this revision. Null if it did not exist, or if this change creates it. */
  readonly prevKv: KeyValue | null;
}

/** The events of one revision. It stays valid while the store changes. */
export class RevisionGroup {
  readonly revision: number;
  readonly events: StoreEvent[] = [];
  readonly #log: ChangeLog;
  #directories: Map<StoreEvent, StoreNode> | null = null;

  constructor(log: ChangeLog, revision: number) {
    this.#log = log;
    this.revision = revision;
  }

  /** Yields the groups from a revision on, which must be at least `log.startIndex`. Do not write during iteration. */
  static *from(log: ChangeLog, revision: number): Generator<RevisionGroup, void, void> {
    const [first] = log.from(revision);
    if (first === undefined) return;
    let group: RevisionGroup | null = null;
    for (const event of log.from(first.groupFrom)) {
      group ??= new RevisionGroup(log, event.groupThrough);
      group.events.push(event);
      const removed = event.isDirectoryRemoval() ? log.removedBy(event) : null;
      if (removed instanceof StoreNode) (group.#directories ??= new Map()).set(event, removed);
      if (event.etcdIndex < event.groupThrough) continue;
      yield group;
      group = null;
    }
  }

  /**
   * Yields the changes within `bounds` in order, and null after each slice of work. Returns false if the log no longer
   * has one of them, or if it is from before feature level 2.
   */
  *changes(bounds: Bounds): Generator<KeyChange | null, boolean, void> {
    const { events, revision } = this;
    const history = new GroupHistory(events, revision);
    for (let at = 0; at < events.length; at++) {
      if (at % SLICE_EVENTS === SLICE_EVENTS - 1) yield null;
      const event = events[at]!;
      const { node, prevNode } = event;
      const key = keyOfStorePath(node.key);
      if (key === null) continue;
      if (event.isDirectoryRemoval()) {
        if (!(yield* this.#removedKeys(event, key, bounds, history))) return false;
      } else if (isMove(events[at + 1])) at++;
      else if (!(prevNode ?? node).dir && includes(bounds, key)) {
        if ((prevNode ?? node).version === undefined) return false;
        const isDelete = node.dir || node.version === undefined;
        if (!isDelete && node.modRevision !== revision) continue; // a TTL refresh
        if (this.#log.isLost(event)) return false;
        const previous = prevNode === null ? null : keyValueOfExtern(key, prevNode);
        const change = isDelete
          ? history.deleted(previous!)
          : history.put(keyValueOfExtern(key, node), previous);
        if (change !== null) yield change;
      }
    }
    return true;
  }

  *#removedKeys(
    event: StoreEvent,
    ownKey: string,
    bounds: Bounds,
    history: GroupHistory,
  ): Generator<KeyChange | null, boolean, void> {
    const keyCount = event.prevNode?.version;
    const prefix = keyPrefixOf(event.node.key);
    if (keyCount === 0 || (!includes(bounds, ownKey) && clip(bounds, prefix) === null)) return true;
    const directory = this.#directories?.get(event);
    if (directory === undefined || keyCount === undefined) return false;
    const changes: KeyChange[] = [];
    const file = (key: string, removed: StoreNode): true => {
      const change = history.deleted(keyValueOf(key, removed));
      if (change !== null) changes.push(change);
      return true;
    };
    const ownFile = valueFileOf(directory);
    if (ownFile !== null && includes(bounds, ownKey)) file(ownKey, ownFile);
    const position = prefix === "" ? "relative" : "inner";
    for (let from: string | null = bounds.from; from !== null;) {
      const rest = clip({ from, to: bounds.to }, prefix);
      from = rest && walkKeys([{ directory, prefix, position, ...rest }], sliceBudget(), { file });
      yield* changes.splice(0);
      if (from !== null) yield null;
    }
    return true;
  }
}

/** Relates the changes of one key within a revision. */
class GroupHistory {
  readonly #revision: number;
  /** The state before the revision of each key that has been written, or that is deleted only to be written again. */
  #before: Map<string, KeyValue | null> | null = null;
  #rewritten: Set<string | null> | null = null;

  constructor(events: readonly StoreEvent[], revision: number) {
    this.#revision = revision;
    if (events.length === 1) return;
    this.#before = new Map();
    for (const { action, node, prevNode } of events)
      if (action === "set" && prevNode === null && !node.dir && (node.createRevision ?? revision) < revision)
        (this.#rewritten ??= new Set()).add(keyOfStorePath(node.key));
  }

  put(kv: KeyValue, previous: KeyValue | null): KeyChange {
    const prevKv = previous ?? (kv.version > 1 ? (this.#before?.get(kv.key) ?? null) : null);
    this.#before?.set(kv.key, prevKv);
    return { isDelete: false, kv, prevKv };
  }

  deleted(previous: KeyValue): KeyChange | null {
    const { key } = previous;
    if (this.#rewritten?.has(key) === true) {
      this.#before?.set(key, previous);
      return null;
    }
    const modRevision = this.#revision;
    const prevKv = previous.modRevision === modRevision ? (this.#before?.get(key) ?? null) : previous;
    const kv = { key, value: "", createRevision: 0, modRevision, version: 0, lease: null };
    return { isDelete: true, kv, prevKv };
  }
}

/** Returns the ranges in which an event may change keys. */
export function boundsTouchedBy(event: StoreEvent): Bounds[] {
  const { node, prevNode } = event;
  const key = keyOfStorePath(node.key);
  if (key === null) return [];
  const own = { from: key, to: `${key}\0` };
  const keepsRevision = event.refresh && !node.dir && node.modRevision !== event.groupThrough;
  if (!event.isDirectoryRemoval()) return (prevNode ?? node).dir || keepsRevision ? [] : [own];
  if (prevNode?.version === 0) return [];
  const prefix = keyPrefixOf(node.key);
  if (prefix !== "") return [own, { from: prefix, to: `${prefix.slice(0, -1)}0` }];
  return [own, { from: "", to: "/" }, { from: "0", to: null }];
}

/** Returns the text with which all keys below a visible directory start. */
export function keyPrefixOf(storePath: string): string {
  return storePath === RELATIVE_ROOT ? "" : (keyOfStorePath(`${storePath}/x`) ?? "").slice(0, -1);
}

export function keyValueOf(key: string, file: StoreNode): KeyValue {
  return {
    key,
    value: file.value,
    createRevision: createRevisionOf(file),
    modRevision: modRevisionOf(file),
    version: versionOf(file),
    lease: file.lease ?? null,
  };
}

function keyValueOfExtern(key: string, node: NodeExtern): KeyValue {
  const { value, createRevision = 0, modRevision = 0, version = 0, lease = null } = node;
  return { key, value: value ?? "", createRevision, modRevision, version, lease };
}

/** Reports whether the next event of a group completes a move. Any other `create` in a group has an in-order name. */
export function isMove(next: StoreEvent | undefined): boolean {
  return next?.action === "create" && next.node.key.endsWith(`/${VALUE_NAME}`);
}
