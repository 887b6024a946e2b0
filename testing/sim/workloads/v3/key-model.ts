// What v3 clients must see at each revision. It is derived from the v2 events in the event log, and counts versions and
// revisions itself, so it does not share the store's mistakes. Values are unique, so a key whose value and lease are
// the same after an event group has only been moved or refreshed.

import type { NodeExtern } from "@kv/store";
import { keyOfStorePath, type KeyRange, type KeyValue } from "@kv/store/internal";
import type { Incarnation } from "../../machine.ts";
import { isMove, type EventLog } from "../event-log.ts";

/** The ranges that v3 clients use. They omit /t, whose refreshes before level 3 are missing from the event log. */
export const RANGES: readonly [KeyRange, ...KeyRange[]] = [
  { key: "/a", rangeEnd: "/s" },
  { key: "/m", rangeEnd: "/n" },
  { key: "/m/a", rangeEnd: "" },
  { key: "/m/a/", rangeEnd: "/m/a0" },
  { key: "/r/", rangeEnd: "/r0" },
  { key: "m", rangeEnd: "\0" },
];

/** `kv` is null for a delete. */
export interface Change {
  readonly revision: number;
  readonly key: string;
  readonly kv: KeyValue | null;
  readonly prevKv: KeyValue | null;
}

/** A response that reported the changes of a range from a revision on as compacted, and the state of its member. */
export interface Compaction {
  readonly range: KeyRange;
  readonly from: number;
  readonly startIndex: number;
  readonly index: number;
}

export function compactionOf(range: KeyRange, from: number, { server }: Incarnation): Compaction {
  return { range, from, startIndex: server.localState.store.changes.startIndex, index: server.etcdIndex };
}

export function includes({ key: from, rangeEnd }: KeyRange, key: string): boolean {
  return rangeEnd === "" ? key === from : key >= from && (rangeEnd === "\0" || key < rangeEnd);
}

/** Returns the keys of a state that are in a range, in order. */
export function select(state: ReadonlyMap<string, KeyValue>, range: KeyRange): KeyValue[] {
  return [...state.values()].filter(({ key }) => includes(range, key)).toSorted(byKey);
}

export function byKey(a: { readonly key: string }, b: { readonly key: string }): number {
  return a.key < b.key ? -1 : 1;
}

export function describe(kv: KeyValue | null | undefined): string {
  if (!kv) return "none";
  return `${kv.key}=${String(kv.value)} (${kv.createRevision} ${kv.modRevision} v${kv.version} ${kv.lease})`;
}

/** The history of all keys. The event log must be complete. */
export class KeyModel {
  /** In the order of revisions, and then of keys. */
  readonly changes: Change[] = [];
  readonly #log: EventLog;
  /** The revisions that leave a member uncertain about the keys with a prefix: moves and recursive deletes. */
  readonly #inexact: { readonly revision: number; readonly prefix: string }[] = [];
  readonly #exactAfter: number;

  constructor(log: EventLog) {
    this.#log = log;
    this.#exactAfter = log.lastUnversioned();
    const state = this.at(0);
    const paths = new Set(log.baseline.files.keys());
    const written = new Map<string, NodeExtern | null>();
    for (const event of log.all(1, log.lastIndex)) {
      const { node, prevNode, groupThrough } = event;
      if (!node.key.startsWith("/1/")) continue;
      const removed = prevNode?.dir ? [...paths].filter((path) => path.startsWith(`${node.key}/`)) : [];
      if (removed.length > 0 || isMove(event))
        this.#inexact.push({ revision: groupThrough, prefix: keyOfStorePath(node.key)! });
      for (const path of prevNode?.dir ? removed : [node.key]) {
        if (node.value === null) paths.delete(path);
        else paths.add(path);
        written.set(keyOfStorePath(path)!, node.value === null ? null : node);
      }
      if (node.modifiedIndex < groupThrough) continue;
      for (const key of [...written.keys()].toSorted())
        this.#write(state, key, written.get(key), groupThrough);
      written.clear();
    }
  }

  at(revision: number): Map<string, KeyValue> {
    const state = new Map(this.#log.baseline.keys.map((kv) => [kv.key, kv]));
    for (const { key, kv } of this.changes.filter((change) => change.revision <= revision)) {
      if (kv === null) state.delete(key);
      else state.set(key, kv);
    }
    return state;
  }

  /** Whether the member has lost a change of the range, or cannot know. */
  isJustified({ range, from, startIndex, index }: Compaction): boolean {
    return (
      from <= this.#exactAfter ||
      this.changes.some(
        ({ key, revision }) => includes(range, key) && revision >= from && revision < startIndex,
      ) ||
      this.#inexact.some(
        ({ prefix, revision }) =>
          (includes(range, prefix) || range.key.startsWith(`${prefix}/`)) &&
          revision >= from &&
          revision <= index,
      )
    );
  }

  #write(
    state: Map<string, KeyValue>,
    key: string,
    node: NodeExtern | null | undefined,
    revision: number,
  ): void {
    const prevKv = state.get(key) ?? null;
    // A key of the baseline can have a binary value, whereas an event always has text.
    if (node?.value === prevKv?.value.toString() && node?.lease === (prevKv?.lease ?? undefined)) return;
    if (!node) {
      state.delete(key);
      this.changes.push({ revision, key, kv: null, prevKv });
      return;
    }
    const isBeforeUpgrade = node.version === undefined;
    const kv = {
      key,
      value: node.value ?? "",
      lease: node.lease ?? null,
      createRevision: isBeforeUpgrade ? node.createdIndex : (prevKv?.createRevision ?? revision),
      modRevision: isBeforeUpgrade ? node.modifiedIndex : revision,
      version: isBeforeUpgrade ? 1 : (prevKv?.version ?? 0) + 1,
    };
    state.set(key, kv);
    this.changes.push({ revision, key, kv, prevKv });
  }
}
