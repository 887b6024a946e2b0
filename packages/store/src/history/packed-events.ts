// A double-ended queue that stores the fields of events in flat arrays, and rebuilds an event when it is read. Hot
// path.
//
// Events normally die young. Retaining the objects of 50,000 events makes the garbage collector copy and promote
// every one of them, which measurably slows writes.

import { assert } from "@kv/shared/assert";
import { asExtern, storedValueOf, type ExternFields, type Mutable } from "../binary-extern.ts";
import type { StoredValue } from "../binary-value.ts";
import { StoreEvent, type Action } from "../event.ts";
import type { NodeExtern } from "../node-extern.ts";
import type { Payload } from "./payloads.ts";

// An event has one slot in each of two arrays:
//
//   numbers:    groupFrom, groupThrough, cost, 7 for `node`, 7 for `prevNode`
//   references: key, action, refresh, 3 for `node`, 3 for `prevNode`, payload
const NODE_NUMBERS = 7;
const NODE_REFERENCES = 3;
const NUMBERS = 3 + 2 * NODE_NUMBERS;
const PAYLOAD = 3 + 2 * NODE_REFERENCES;
const REFERENCES = PAYLOAD + 1;

const MIN_CAPACITY = 16;

/**
 * The rebuilt events of a group with more events than this are cached. A reader holds a whole group at a time, so
 * without the cache each reader would have its own copy of it.
 */
const UNSHARED_GROUP_EVENTS = 512;

/** An event whose values have been dropped. */
export class LostEvent extends StoreEvent {}

/** Events in index order, each with its cost in bytes. Positions count from the oldest event. */
export class PackedEvents {
  /** The number of events. */
  length = 0;
  /** Invariant: it is the sum of their costs. */
  sizeBytes = 0;
  #numbers = new Float64Array(0);
  #references: unknown[] = [];
  /** The number of slots, a power of two. */
  #capacity = 0;
  #front = 0;

  /** Appends an event. If it has a payload, the queue does not retain its values. */
  push(event: StoreEvent, costBytes: number, payload: Payload | null): void {
    if (this.length === this.#capacity) this.#resize(Math.max(MIN_CAPACITY, 2 * this.#capacity));
    const slot = this.#slotOf(this.length++);
    const n = slot * NUMBERS;
    const r = slot * REFERENCES;
    this.#numbers[n] = event.groupFrom;
    this.#numbers[n + 1] = event.groupThrough;
    this.#numbers[n + 2] = costBytes;
    this.#references[r] = event.node.key;
    this.#references[r + 1] = event.action;
    this.#references[r + 2] = event.refresh;
    this.#packNode(event.node, n + 3, r + 3);
    if (event.prevNode === null) this.#numbers[n + 3 + NODE_NUMBERS] = -1;
    else this.#packNode(event.prevNode, n + 3 + NODE_NUMBERS, r + 3 + NODE_REFERENCES);
    this.#references[r + PAYLOAD] = payload;
    if (payload !== null) this.#references[r + 3] = this.#references[r + 3 + NODE_REFERENCES] = null;
    this.sizeBytes += costBytes;
  }

  /** Removes the oldest event and returns its `groupThrough`. */
  shift(): number {
    const slot = this.#front;
    this.#front = this.#slotOf(1);
    return this.#release(slot);
  }

  /** Removes the newest event. */
  pop(): void {
    this.#release(this.#slotOf(this.length - 1));
  }

  /** Returns the store index of an event without rebuilding it. */
  indexAt(position: number): number {
    return this.#numbers[this.#slotOf(position) * NUMBERS + 3]!;
  }

  groupFromAt(position: number): number {
    return this.#numbers[this.#slotOf(position) * NUMBERS]!;
  }

  groupThroughAt(position: number): number {
    return this.#numbers[this.#slotOf(position) * NUMBERS + 1]!;
  }

  /** Reports whether an event's values have been dropped. The removal of a directory has no values to lose. */
  isLostAt(position: number): boolean {
    if (this.payloadAt(position)?.content !== null) return false;
    const previous = this.#slotOf(position) * NUMBERS + 3 + NODE_NUMBERS;
    const wasDirectory = this.#numbers[previous] !== -1 && this.#numbers[previous + 3] === 1;
    return !wasDirectory;
  }

  checkInvariants(): void {
    let sizeBytes = 0;
    for (let at = 0; at < this.length; at++) sizeBytes += this.#numbers[this.#slotOf(at) * NUMBERS + 2]!;
    assert(this.sizeBytes === sizeBytes, "the size of the older events equals a recount");
  }

  /** Returns the number of events before an index. */
  positionOf(index: number): number {
    let start = 0;
    for (let end = this.length; start < end;) {
      const middle = (start + end) >>> 1;
      if (this.indexAt(middle) < index) start = middle + 1;
      else end = middle;
    }
    return start;
  }

  /* oxlint-disable typescript/no-unsafe-type-assertion -- `push` has put a field of this type at each offset */

  payloadAt(position: number): Payload | null {
    return this.#references[this.#slotOf(position) * REFERENCES + PAYLOAD] as Payload | null;
  }

  /** Rebuilds an event. */
  at(position: number): StoreEvent {
    const slot = this.#slotOf(position);
    const n = slot * NUMBERS;
    const r = slot * REFERENCES;
    const key = this.#references[r] as string | StoreEvent;
    if (typeof key !== "string") return key;
    const payload = this.#references[r + PAYLOAD] as Payload | null;
    const values = payload?.content?.kind === "values" ? payload.content : null;
    const node = this.#unpackNode(key, n + 3, r + 3, values?.value);
    const hasPrevious = this.#numbers[n + 3 + NODE_NUMBERS] !== -1;
    const prevNode = hasPrevious
      ? this.#unpackNode(key, n + 3 + NODE_NUMBERS, r + 3 + NODE_REFERENCES, values?.prevValue)
      : null;
    const Event = this.isLostAt(position) ? LostEvent : StoreEvent;
    const event = new Event(this.#references[r + 1] as Action, node, prevNode, node.modifiedIndex, {
      refresh: this.#references[r + 2] === true,
      group: { from: this.#numbers[n]!, through: this.#numbers[n + 1]! },
    });
    // Cache the event in the field of its key. That needs no accounting, because an event's cost includes its objects.
    if (payload === null && event.groupThrough - event.groupFrom >= UNSHARED_GROUP_EVENTS)
      this.#references[r] = event;
    return event;
  }

  #unpackNode(key: string, n: number, r: number, largeValue: StoredValue | null | undefined): NodeExtern {
    const lease = this.#references[r + 2] as string | undefined;
    const node: Mutable<ExternFields> = {
      key,
      value: largeValue ?? (this.#references[r] as StoredValue | null),
      dir: this.#numbers[n + 3] === 1,
      expiration: this.#references[r + 1] as bigint | null,
      ttl: this.#numbers[n + 2]!,
      nodes: null,
      modifiedIndex: this.#numbers[n]!,
      createdIndex: this.#numbers[n + 1]!,
    };
    const version = this.#numbers[n + 6]!;
    if (version >= 0) {
      node.createRevision = this.#numbers[n + 4]!;
      node.modRevision = this.#numbers[n + 5]!;
      node.version = version;
    }
    if (lease !== undefined) node.lease = lease;
    return asExtern(node);
  }

  /* oxlint-enable typescript/no-unsafe-type-assertion */

  #packNode(node: NodeExtern, n: number, r: number): void {
    this.#numbers[n] = node.modifiedIndex;
    this.#numbers[n + 1] = node.createdIndex;
    this.#numbers[n + 2] = node.ttl;
    this.#numbers[n + 3] = node.dir ? 1 : 0;
    this.#numbers[n + 4] = node.createRevision ?? 0;
    this.#numbers[n + 5] = node.modRevision ?? 0;
    this.#numbers[n + 6] = node.version ?? -1;
    this.#references[r] = storedValueOf(node);
    this.#references[r + 1] = node.expiration;
    this.#references[r + 2] = node.lease;
  }

  #release(slot: number): number {
    const groupThrough = this.#numbers[slot * NUMBERS + 1]!;
    this.sizeBytes -= this.#numbers[slot * NUMBERS + 2]!;
    for (let r = slot * REFERENCES; r < (slot + 1) * REFERENCES; r++) this.#references[r] = null;
    this.length--;
    // If large values displace many small events, the empty slots would exceed the byte limit.
    if (this.#capacity > MIN_CAPACITY && this.length * 4 < this.#capacity) this.#resize(this.#capacity / 2);
    return groupThrough;
  }

  #resize(capacity: number): void {
    const numbers = new Float64Array(capacity * NUMBERS);
    // oxlint-disable-next-line unicorn/no-new-array -- Array.from would visit every element
    const references = new Array<unknown>(capacity * REFERENCES);
    for (let position = 0; position < this.length; position++) {
      const slot = this.#slotOf(position);
      for (let i = 0; i < NUMBERS; i++) numbers[position * NUMBERS + i] = this.#numbers[slot * NUMBERS + i]!;
      for (let i = 0; i < REFERENCES; i++)
        references[position * REFERENCES + i] = this.#references[slot * REFERENCES + i];
    }
    this.#numbers = numbers;
    this.#references = references;
    this.#capacity = capacity;
    this.#front = 0;
  }

  #slotOf(position: number): number {
    return (this.#front + position) & (this.#capacity - 1);
  }
}
