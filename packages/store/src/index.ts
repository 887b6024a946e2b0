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
export type { Watcher } from "./watcher.ts";
export type { ChangeLog } from "./history/change-log.ts";
export type { StoreStats } from "./stats.ts";
export type { FrozenStore } from "./snapshot-writer.ts";
export { Listing } from "./listing.ts";
export type { ListingSink, Page } from "./listing.ts";
export type { NodeFields } from "./cow-view.ts";
export type { WalkedNode } from "./walk.ts";

// Errors.
export { ErrorCode, EtcdError, statusOf, StoreDataError } from "./errors.ts";
export type { StoreDataErrorCode } from "./errors.ts";

// etcd's encodings of strings and timestamps.
export { bytesToText, textToBytes } from "@kv/shared/byte-strings";
export type { UnixNanos } from "./timestamp.ts";
