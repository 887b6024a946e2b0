// The result of a store operation.

import type { NodeExtern } from "./node-extern.ts";

/** The `action` field of a v2 response. */
export type Action =
  | "get"
  | "set"
  | "create"
  | "update"
  | "delete"
  | "compareAndSwap"
  | "compareAndDelete"
  | "expire";

const ACTIONS: ReadonlySet<string> = new Set<Action>([
  "get",
  "set",
  "create",
  "update",
  "delete",
  "compareAndSwap",
  "compareAndDelete",
  "expire",
]);

/** Reports whether a text is the name of an action. */
export function isAction(text: string): text is Action {
  return ACTIONS.has(text);
}

/** The consecutive store indexes of changes that were applied atomically. */
export interface EventGroup {
  /** The index of the first change. */
  readonly from: number;
  /** The index of the last change. */
  readonly through: number;
}

/**
 * The result of an operation. Events for writes and expirations also go to the history and to watchers.
 *
 * All recipients share one instance, so only `encoded` may be modified.
 */
export class StoreEvent {
  readonly action: Action;
  readonly node: NodeExtern;
  readonly prevNode: NodeExtern | null;
  /** The store index immediately after the operation. */
  readonly etcdIndex: number;
  /** Whether the write only refreshed a TTL. Such events are recorded but not sent to watchers. */
  readonly refresh: boolean;
  /** The first index of the event's transaction or ended lease. For a single write, it equals `etcdIndex`. */
  readonly groupFrom: number;
  /** The last index of the event's transaction or ended lease. For a single write, it equals `etcdIndex`. */
  readonly groupThrough: number;
  /** Lets callers cache the serialized event for all watchers. The store does not use it. */
  encoded: string | null;

  constructor(
    action: Action,
    node: NodeExtern,
    prevNode: NodeExtern | null,
    etcdIndex: number,
    options: { readonly refresh: boolean; readonly group?: EventGroup | null },
  ) {
    this.action = action;
    this.node = node;
    this.prevNode = prevNode;
    this.etcdIndex = etcdIndex;
    this.refresh = options.refresh;
    this.groupFrom = options.group?.from ?? etcdIndex;
    this.groupThrough = options.group?.through ?? etcdIndex;
    this.encoded = null;
  }

  /** Reports whether the operation created a key, in which case the HTTP status is 201. */
  isCreated(): boolean {
    return this.action === "create" || (this.action === "set" && this.prevNode === null);
  }

  /** Reports whether a directory was deleted or expired. */
  isDirectoryRemoval(): boolean {
    return (this.action === "delete" || this.action === "expire") && this.prevNode?.dir === true;
  }
}
