// The input and result of `Store.transact`. Paths include the namespace and are cleaned.

import type { EtcdError } from "../errors.ts";
import type { NodeExtern } from "../node-extern.ts";
import type { UnixNanos } from "../timestamp.ts";
import type { LeaseFailure } from "./leases.ts";

/** A condition on one key. All fields that are not null must hold. A missing key satisfies only `exists: false`. */
export interface TxnCheck {
  /** The key's store path. */
  readonly path: string;
  /** Whether a file or directory must exist at the path. */
  readonly exists: boolean | null;
  /** The expected value, which may be empty. A directory has none. */
  readonly value: string | null;
  /** The expected modifiedIndex. */
  readonly modifiedIndex: number | null;
  /** The expected createdIndex. */
  readonly createdIndex: number | null;
}

/** A change to one key. Fields that do not apply to `op` are ignored. */
export interface TxnWrite {
  /** `append` creates an in-order key under the path. Deleting a missing key is not an error. */
  readonly op: "set" | "append" | "delete";
  /** The key's store path. */
  readonly path: string;
  /** The file's new value. */
  readonly value: string;
  /** Seconds from the transaction's `time` until the file expires, or 0 for no TTL. */
  readonly ttl: number;
  /** The ID of the lease to attach the file to. */
  readonly lease: string | null;
  /** The user who must be allowed to use the lease, or null to skip that check. */
  readonly owner: string | null;
  /** Whether `delete` may remove a directory. */
  readonly recursive: boolean;
}

/** Checks, reads and writes that take effect together or not at all. */
export interface Transaction {
  /** The conditions, which see the state before the writes. */
  readonly checks: readonly TxnCheck[];
  /** The paths to read before the writes. */
  readonly reads: readonly string[];
  /** The writes. None may equal or lie below another, unless it follows a recursive delete at or above its path. */
  readonly writes: readonly TxnWrite[];
  /** The time from which TTLs count. */
  readonly time: UnixNanos;
}

/** The outcome of a transaction. */
export interface TxnResult {
  /** The store index after the transaction. */
  readonly index: number;
  /** For each read, the node without its children, or null if it is missing. Also set after a failure. */
  readonly reads: readonly (NodeExtern | null)[];
  /** For each write, its final path and its index, which is null if it deleted nothing. Empty after a failure. */
  readonly writes: readonly { readonly path: string; readonly modifiedIndex: number | null }[];
  /** Null if the transaction was applied. */
  readonly failure: TxnFailure | null;
}

/** The first check or write that failed. */
export interface TxnFailure {
  /** Whether a check or a write failed. */
  readonly part: "check" | "write";
  /** Its zero-based position. */
  readonly position: number;
  /** Error 101 for a check. For a write, 209 if it overlaps an earlier one, its v2 error, or a lease failure. */
  readonly reason: EtcdError | LeaseFailure;
}
