// The cluster's history of changes, merged from all watches and responses. Two sources that disagree about an
// index are a violation. Every write has a unique value, which identifies it in the history.

import type { StoreEvent } from "@kv/store";
import type { KeyValue } from "@kv/store/internal";
import type { World } from "../environment/world.ts";

/** The namespace of the real client. Its values are not unique, because recipes write a value more than once. */
export const APPLICATION_PREFIX = "/app";

/** The state from which a history starts. It is empty except after a recovery. */
export interface Baseline {
  readonly index: number;
  readonly files: ReadonlyMap<string, string>;
  readonly keys: readonly KeyValue[];
  /** The number of values that earlier histories have used. */
  readonly valueCount: number;
}

/** The events by index. Watches skip refreshes, so at level 0 the log has only those whose response a client saw. */
export class EventLog {
  /** False if some events may have left every member's history before a watch saw them. */
  isComplete = true;
  /** The highest index that a client has seen in a response. */
  acknowledgedIndex = 0;
  lastIndex = 0;
  /** The index of the first event after the baseline. */
  readonly firstIndex: number;
  readonly baseline: Baseline;
  readonly #world: World;
  readonly #events: (StoreEvent | undefined)[] = [];
  readonly #indexByValue = new Map<string, number>();
  readonly #dropped = new Set<string>();
  readonly #required: string[] = [];
  readonly #listeners: ((event: StoreEvent) => void)[] = [];
  #valueCount: number;

  constructor(world: World, baseline: Baseline) {
    this.firstIndex = baseline.index + 1;
    this.baseline = baseline;
    this.#valueCount = baseline.valueCount;
    this.#world = world;
  }

  /** Returns a number that no write has used yet. */
  nextValue(): number {
    return ++this.#valueCount;
  }

  /** Calls `listener` when any member first reports an event. */
  onEvent(listener: (event: StoreEvent) => void): void {
    this.#listeners.push(listener);
  }

  add(event: StoreEvent, source: string): void {
    const { key, value, modifiedIndex } = event.node;
    if (modifiedIndex < this.firstIndex)
      return this.#world.violate(
        "same-state",
        `${source} has ${describe(event)} before index ${this.firstIndex}`,
      );
    const known = this.#events[modifiedIndex - this.firstIndex];
    if (known !== undefined) {
      if (isSame(known, event)) return;
      return this.#world.violate(
        "same-state",
        `${source} has ${describe(event)} instead of ${describe(known)}`,
      );
    }
    this.#events[modifiedIndex - this.firstIndex] = event;
    this.lastIndex = Math.max(this.lastIndex, modifiedIndex);
    this.#world.record(describe(event));
    const isUnique = key.startsWith("/1/") && !key.startsWith(`/1${APPLICATION_PREFIX}/`);
    if (value !== null && isUnique && !event.refresh && !isMove(event)) {
      if (this.#indexByValue.has(value)) this.#world.violate("applied-twice", describe(event));
      if (this.#dropped.has(value)) this.#appliedAfterDrop(value);
      this.#indexByValue.set(value, modifiedIndex);
    }
    for (const listener of this.#listeners) listener(event);
  }

  /** Records that the write of `value` must never be applied. */
  forbid(value: string): void {
    this.#dropped.add(value);
    if (this.has(value)) this.#appliedAfterDrop(value);
  }

  /** Records that the write of `value` was acknowledged, for a response that contains no event. */
  require(value: string): void {
    this.#required.push(value);
  }

  /** Checks that every required write has an event. */
  check(): void {
    const lost = this.isComplete ? this.#required.find((value) => !this.has(value)) : undefined;
    if (lost !== undefined)
      this.#world.violate("lost-write", `value ${lost} was acknowledged but has no event`);
  }

  has(value: string): boolean {
    return this.#indexByValue.has(value);
  }

  /** Returns the events that a recursive watch on `directory` receives between two indexes. */
  between(directory: string, from: number, through: number): StoreEvent[] {
    return this.all(from, through).filter(({ refresh, node }) => !refresh && node.key.startsWith(directory));
  }

  /** Returns the events between two indexes, including the known refreshes. */
  all(from: number, through: number): StoreEvent[] {
    return this.#events
      .slice(Math.max(0, from - this.firstIndex), Math.max(0, through + 1 - this.firstIndex))
      .filter((event) => event !== undefined);
  }

  /** Returns the index after which every member knows all changes exactly: the last one before feature level 3. */
  lastUnversioned(): number {
    const first = this.all(1, this.lastIndex).find(
      ({ node, prevNode }) => (prevNode ?? node).version !== undefined,
    );
    return (first?.etcdIndex ?? Number.POSITIVE_INFINITY) - 1;
  }

  /** Returns the values of the files below `directory` as of an index. */
  filesAt(directory: string, index: number): Map<string, string> {
    const files = new Map([...this.baseline.files].filter(([key]) => key.startsWith(directory)));
    for (const { node } of this.between(directory, 1, index)) {
      if (node.dir) for (const key of files.keys()) if (key.startsWith(`${node.key}/`)) files.delete(key);
      if (node.value === null) files.delete(node.key);
      else files.set(node.key, node.value);
    }
    return files;
  }

  #appliedAfterDrop(value: string): void {
    this.#world.violate(
      "abandoned-write",
      `value ${value} was applied although its request was rejected or abandoned`,
    );
  }
}

/** Whether an event completes the move of a file that has become a directory. */
export function isMove({ action, node }: StoreEvent): boolean {
  return action === "create" && node.key.endsWith("/~value");
}

function isSame({ action, node, groupFrom, groupThrough }: StoreEvent, other: StoreEvent): boolean {
  const { key, value, expiration, createdIndex } = other.node;
  return (
    action === other.action &&
    groupFrom === other.groupFrom &&
    groupThrough === other.groupThrough &&
    node.lease === other.node.lease &&
    node.version === other.node.version &&
    node.createRevision === other.node.createRevision &&
    node.modRevision === other.node.modRevision &&
    node.key === key &&
    node.value === value &&
    node.expiration === expiration &&
    node.createdIndex === createdIndex
  );
}

function describe({ action, node }: StoreEvent): string {
  return `#${node.modifiedIndex} ${action} ${node.key} ${node.value ?? ""}`;
}
