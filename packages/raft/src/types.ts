// Raft's data types: log entries, durable state and configurations. Field names follow the Raft paper and
// etcd's raftpb.

/**
 * A member ID: a 64-bit number in lower-case hex without leading zeros. It is a string because IDs use all 64
 * bits.
 */
export type NodeId = string & { readonly __nodeId: unique symbol };

/** The placeholder ID for no node, as in "no leader" or "no vote". */
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- this is where the brand comes from
export const NONE: NodeId = "0" as NodeId;

/** The type of an entry's payload. etcd 2.x does not know `ConfChangeV2`. */
export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/**
 * A log entry. A normal entry with null or empty `data` is a no-op, which only advances the applied index.
 */
export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Uint8Array | null;
}

/** The state that must survive a crash, in addition to the entries. */
export interface HardState {
  readonly term: number;
  readonly vote: NodeId;
  readonly commit: number;
}

/** The hard state of a node that has never voted or seen a term. */
export const EMPTY_HARD_STATE: HardState = Object.freeze({ term: 0, vote: NONE, commit: 0 });

/** A node's role in its term. `PreCandidate` occurs only with PreVote. */
export const Role = { Follower: 0, Candidate: 1, Leader: 2, PreCandidate: 3 } as const;
export type Role = (typeof Role)[keyof typeof Role];

/** Volatile state that does not need to be persisted. */
export interface SoftState {
  readonly role: Role;
  readonly lead: NodeId;
}

/**
 * A cluster configuration. Treat the lists as sets. This package emits them in ascending order of their
 * 64-bit values.
 */
export interface ConfState {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  readonly autoLeave: boolean;
}

/** The configuration with no members. */
export const EMPTY_CONF_STATE: ConfState = Object.freeze({
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
});

/** A snapshot's log position and the configuration at that position. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
}

/** Provides snapshot data that is not held in memory. */
export interface SnapshotSource {
  /** The total size of the data. */
  readonly sizeBytes: number;
  /**
   * Streams the data in chunks, starting from the beginning on each call. If the data is missing or corrupt,
   * it throws before yielding the last chunk, so a consumer never forwards a complete but corrupt snapshot.
   */
  read(): AsyncIterable<Uint8Array>;
  /**
   * Set if the data of an incoming snapshot is in a temporary file. The storage may discard the file until the node
   * claims it, and the node then treats the message as lost.
   *
   * @internal
   */
  readonly spool?: { isDiscarded(): boolean; claim(): void; discard(): void };
}

/** The state machine's contents at `meta.index`. An index of 0 means that there is no snapshot. */
export interface Snapshot {
  readonly meta: SnapshotMeta;
  readonly data: Uint8Array | null;
  /**
   * Provides the data if `data` is null because it is not held in memory. Set only with
   * `NodeOptions.snapshotFiles`.
   */
  readonly source?: SnapshotSource;
}

/** The value that represents "no snapshot". */
export const EMPTY_SNAPSHOT: Snapshot = Object.freeze({
  meta: Object.freeze({ index: 0, term: 0, confState: EMPTY_CONF_STATE }),
  data: null,
});

/** The operation that a configuration change performs. etcd 2.x does not know `AddLearner`. */
export const ConfChangeType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearner: 3 } as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/**
 * A single membership change, the payload of a `ConfChange` entry.
 *
 * `id` is the proposer's request ID, a 64-bit hex number like a `NodeId`. `context` is opaque application
 * data; etcd stores the member's JSON there. A change whose `nodeId` is "0" has no effect.
 */
export interface ConfChange {
  readonly id: string;
  readonly type: ConfChangeType;
  readonly nodeId: NodeId;
  readonly context: Uint8Array | null;
}

/** How a joint configuration is left: automatically (`Auto`, `JointImplicit`) or by an explicit change. */
export const ConfChangeTransition = { Auto: 0, JointImplicit: 1, JointExplicit: 2 } as const;
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

/** An atomic change of several members, the payload of a `ConfChangeV2` entry. */
export interface ConfChangeV2 {
  readonly transition: ConfChangeTransition;
  readonly changes: readonly { readonly type: ConfChangeType; readonly nodeId: NodeId }[];
  readonly context: Uint8Array | null;
}
