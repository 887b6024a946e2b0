// The store and its options.
export { Store } from "./store.ts";
export type {
  CompareAndSwapOptions,
  Condition,
  CreateOptions,
  DeleteOptions,
  GetOptions,
  OverdueNode,
  SetOptions,
  StoreOptions,
  UpdateOptions,
  WatchOptions,
} from "./options.ts";

// Transactions and leases.
export type { Transaction, TxnCheck, TxnFailure, TxnResult, TxnWrite } from "./txn/transaction.ts";
export { findOverlap } from "./txn/planner.ts";
export { LEASE_LIMITS } from "./txn/leases.ts";
export type { LeaseFailure, Leases } from "./txn/leases.ts";
export type { Lease } from "./txn/lease-table.ts";

// Mirroring an external store.
export { StoreImage } from "./image.ts";
export type { ImageFile } from "./image.ts";
export type { NodeView } from "./node.ts";
export type { Rules } from "./preconditions.ts";

// Results.
export { StoreEvent } from "./event.ts";
export type { Action, EventGroup } from "./event.ts";
export type { NodeExtern, Now } from "./node-extern.ts";
export { WATCHER_QUEUE_LIMIT } from "./watcher.ts";
export type { Watcher } from "./watcher.ts";
export { HISTORY_CAPACITY } from "./event-history.ts";
export type { ChangeLog } from "./history/change-log.ts";
export type { StoreStats } from "./stats.ts";
export type { FrozenStore } from "./snapshot-writer.ts";
export { Listing } from "./listing.ts";
export type { ListingSink, Page } from "./listing.ts";
export type { NodeFields } from "./cow-view.ts";
export type { WalkedNode } from "./walk.ts";

// Memory accounting.
export { DIRECTORY_BYTES, eventBytes, FILE_BYTES, LEASE_BYTES, stringBytes } from "./memory-cost.ts";

// Errors.
export { ErrorCode, EtcdError, messageOf, statusOf, StoreDataError } from "./errors.ts";
export type { StoreDataErrorCode } from "./errors.ts";

// etcd's encodings of strings, paths and timestamps.
export { bytesToText, compareText, textToBytes } from "./byte-strings.ts";
export { statsToJson } from "./json.ts";
export { chunkEnd, QUOTED_UNIT_MAX_BYTES, quoteJson, quoteJsonInto } from "./quote-json.ts";
export { cleanPath, MAX_PATH_DEPTH } from "./path.ts";
export { formatTimestamp } from "./timestamp.ts";
export type { UnixNanos } from "./timestamp.ts";
