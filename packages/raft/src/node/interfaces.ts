// The interfaces that an application implements for a node: storage, transport and state machine.

import type {
  ConfChange,
  ConfState,
  Entry,
  HardState,
  Snapshot,
  SnapshotMeta,
  SnapshotSource,
} from "../types.ts";
import type { Message } from "../message.ts";

/** State to persist before the node sends the responses that depend on it. */
export interface SaveBatch {
  readonly hardState: HardState | null;
  /**
   * Consecutive entries. The storage must first delete every stored entry at or after the first index,
   * **including those beyond the last entry of this batch**.
   */
  readonly entries: readonly Entry[];
  /**
   * A snapshot from the leader. It replaces the whole log and must be written before `entries`. If storing it
   * and deleting the log are separate steps, a crash can separate them. In that case, discard at startup any
   * entries after the snapshot whose term is lower than the snapshot's.
   */
  readonly snapshot: Snapshot | null;
  /**
   * Whether the batch needs an fsync. True if it has entries or a snapshot, or if the term or vote changed.
   */
  readonly mustSync: boolean;
  /**
   * Whether the storage may block the event loop on this fsync. True if the batch has one entry and no outgoing
   * message is pending, so the node has no other work. `RaftNode` always sets it.
   */
  readonly mayBlock?: boolean;
}

/**
 * Durable storage for entries, hard state and snapshots. A rejection from any method is fatal for the node.
 */
export interface StableStorage {
  /**
   * Writes the batch and, if `mustSync` is set, resolves only once it is durable. Never called concurrently.
   */
  save(batch: SaveBatch): Promise<void>;
  /**
   * Stores a local snapshot: first its WAL record, then the file. Resolves when both are durable and obsolete
   * state has been released.
   *
   * No save is in flight when this is called. Saves may start before it resolves, except those that contain a
   * snapshot.
   */
  saveSnapshot(snapshot: Snapshot): Promise<void>;
  /** Called once, after all other calls have settled. */
  close(): Promise<void>;
}

/**
 * File storage that keeps snapshots out of memory. The node streams a snapshot to a file, and the transport
 * reads it back for followers. A rejection from `save` is fatal for the node unless `state` threw the error.
 */
export interface SnapshotFiles {
  /**
   * Like `StableStorage.saveSnapshot`, with the state in chunks. Write or copy each chunk before requesting
   * the next, because the producer may reuse its buffer.
   */
  save(meta: SnapshotMeta, state: AsyncIterable<Uint8Array>): Promise<void>;
  /** Returns a source that reads the state of a durable snapshot, whether local or received. */
  source(meta: SnapshotMeta, sizeBytes: number): SnapshotSource;
}

/**
 * Sends messages to peers. It may drop, duplicate or reorder them, but a duplicated `Prop` is applied twice.
 */
export interface Transport {
  /** Queues messages for sending. Must not block or throw. May drop messages. */
  send(messages: readonly Message[]): void;
  /**
   * If defined, sends snapshot messages instead of `send`, and replaces calls to `reportSnapshot`.
   *
   * The promise must always settle, because replication to the peer is paused until then. Resolve it when the
   * peer has received the message and reject it otherwise. The node discards the rejection reason, so log it
   * yourself.
   */
  sendSnapshot?(message: Message): Promise<void>;
}

/** The replicated state machine. All members apply the same entries in the same order. */
export interface StateMachine {
  /**
   * Applies committed entries. Each entry is passed in order, once per process run, and calls never overlap.
   * The node does not await promises among the results.
   *
   * An exception is fatal on every member, and again after each restart, because the entry stays in the log.
   * Return client errors as results.
   *
   * Do not modify `data`, which may still be sent to peers. Decode text with a `TextDecoder`: `toString`
   * behaves differently on the member that was given a `Buffer`.
   *
   * A slow state machine gets smaller batches, so that heartbeats continue between calls.
   *
   * An entry with null or empty data is a no-op. Configuration entries are included only to keep the indexes
   * contiguous. Such an entry is the last of its batch, and `applyConfChange` follows if it is a
   * `ConfChange`.
   *
   * @returns one result per entry, by position. Missing results are undefined.
   */
  apply(entries: readonly Entry[]): readonly unknown[];
  /**
   * Validates a configuration change. Return the change to accept it, or a copy with nodeId "0" to reject it.
   * Not called for `ConfChangeV2`.
   *
   * The decision must be deterministic across members and across versions of your program, because old
   * changes are replayed at each start. Different decisions can cause split brain. An exception is fatal on
   * every member and after each restart, so reject invalid changes instead of throwing.
   *
   * `appliedConfState` does not include the change yet. A persistent state machine stores it in
   * `storeMembership`.
   */
  applyConfChange(change: ConfChange): ConfChange;
  /**
   * Called after each configuration entry, including joint and rejected changes. A persistent state machine
   * stores `index`, `confState` and the effects of `applyConfChange` here, in one transaction.
   */
  storeMembership?(confState: ConfState, index: number): void;
  /**
   * Replaces the whole state with `snapshot`. Do not modify its `data`, which may still be sent to peers.
   *
   * A persistent state machine stores `meta.index` in the same transaction, and `meta.confState` if it tracks
   * the configuration. `storeMembership` is not called afterwards.
   */
  restore(snapshot: Snapshot): void;
}

/**
 * A `StateMachine` whose methods may return promises, for example because it uses a database. The node makes
 * no other call until the promise settles. A rejection is fatal.
 */
export interface AsyncStateMachine extends Pick<StateMachine, "applyConfChange"> {
  /** See `StateMachine.apply`. */
  apply(entries: readonly Entry[]): readonly unknown[] | Promise<readonly unknown[]>;
  /** See `StateMachine.storeMembership`. */
  storeMembership?(confState: ConfState, index: number): void | Promise<void>;
  /** See `StateMachine.restore`. */
  restore(snapshot: Snapshot): void | Promise<void>;
  /**
   * Whether one entry could block the event loop for a large part of the election timeout.
   *
   * @internal
   */
  mayBlock?(): boolean;
}
