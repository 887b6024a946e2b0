// The options of store operations. Conditions and times come from the request in the raft log.

import type { StoredValue } from "./binary-value.ts";
import type { Now } from "./node-extern.ts";
import type { UnixNanos } from "./timestamp.ts";

/** Options for creating a store. */
export interface StoreOptions {
  /**
   * Directories, such as `/0` and `/1`, that exist from the start. They and their ancestors are read-only,
   * like the root.
   */
  readonly namespaces?: readonly string[];
  /** The clock for the reported `ttl`. It never affects the tree. */
  readonly now: Now;
}

/** Options for `get` and `read`. */
export interface GetOptions {
  /** Returns all descendants of a directory instead of only its children. */
  readonly recursive: boolean;
  /** Sorts children by the bytes of their keys. Otherwise the order is unspecified. */
  readonly sorted: boolean;
  /** Includes the descendants whose names start with `_`. Default: false. */
  readonly hidden?: boolean;
}

/** Options for `set`. */
export interface SetOptions {
  readonly dir: boolean;
  /**
   * Ignored for a directory or a refresh. If this is a slice of a longer string, the store retains that
   * string.
   */
  readonly value: StoredValue;
  /** The absolute expiration time, or null for no TTL. */
  readonly expiration: UnixNanos | null;
  /** Updates the TTL without changing the value or notifying watchers. */
  readonly refresh: boolean;
  /** The ID of the file's lease in a mirrored store. `Store.leases` need not have that lease. @internal */
  readonly lease?: string | undefined;
}

/** Options for `create`. */
export interface CreateOptions {
  readonly dir: boolean;
  readonly value: StoredValue;
  /** Creates an in-order key (POST) under the path, named with the next index padded to 20 digits. */
  readonly unique: boolean;
  readonly expiration: UnixNanos | null;
}

/** Options for `update`. */
export interface UpdateOptions {
  readonly value: StoredValue;
  readonly expiration: UnixNanos | null;
  readonly refresh: boolean;
}

/** Options for `delete`. `recursive` implies `dir`. */
export interface DeleteOptions {
  readonly dir: boolean;
  readonly recursive: boolean;
}

/** The condition of a compare-and-swap or compare-and-delete. A field that is "" or 0 is not checked. */
export interface Condition {
  readonly prevValue: string;
  /** The expected modifiedIndex. */
  readonly prevIndex: number | bigint;
}

/** Options for `compareAndSwap`. */
export interface CompareAndSwapOptions extends Condition, UpdateOptions {}

/** A node whose expiration time has passed but which has not been removed yet. */
export interface OverdueNode {
  readonly path: string;
  readonly expiration: UnixNanos;
}

/** Options for `watch`. */
export interface WatchOptions {
  /** Also watches descendants. */
  readonly recursive: boolean;
  /** Includes the descendants whose names start with `_`. Default: false. */
  readonly hidden?: boolean;
  /** Keeps the watch open after the first event. */
  readonly stream: boolean;
  /** The first index to report. 0 means the next index. */
  readonly since: number | bigint;
}
