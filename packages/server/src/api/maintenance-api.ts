// The part of the `MemberServer` interface that serves backups, state comparison, leader transfer and learners.

import type { NodeId } from "@kv/raft";
import type { Member } from "./server-api.ts";

/** A member's maintenance operations. */
export interface Maintenance {
  /**
   * Starts a backup of the local state; await `readBarrier` first to include every acknowledged write. With
   * `record`, reading it to the end calls `recordBackup`.
   *
   * @throws {KvError} 602 if another backup is in progress on this member.
   */
  openBackup(options: { readonly record: boolean }): BackupStream;
  /** Like `openBackup`, in the format of an etcd 3 snapshot. It requires feature level 3. @internal */
  openSnapshot(options: { readonly record: boolean }): SnapshotStream;
  /** Replicates the current time as that of the last successful backup. It uses one store index. */
  recordBackup(): Promise<void>;
  /** Compares hashes of all members' states at one raft index. @throws {EtcdError} 300 without quorum. */
  verifyState(): Promise<StateComparison>;
  /**
   * Transfers leadership to `to`, or to the most up-to-date voter if null, and returns the new leader's ID.
   *
   * @throws {KvError | EtcdError} 604 on a follower, 209 if the transferee cannot lead, or 300 on timeout.
   */
  transferLeadership(to: NodeId | null): Promise<NodeId>;
  /** Adds a non-voting member. @throws {KvError | MemberError} 600 at feature level 0. */
  addLearner(peerUrls: readonly string[], options: LearnerOptions): Promise<Member>;
  /**
   * Makes a learner a voter.
   *
   * @throws {KvError | MemberError} 600 at feature level 0, or `E_NOT_ENOUGH_STARTED` if it has not caught up.
   */
  promoteLearner(id: NodeId): Promise<void>;
  /** Returns a learner's settings, or null if the member is not a learner. */
  learner(id: NodeId): LearnerOptions | null;
}

/** A backup in progress. Iterate over it to the end or call `return`, which releases the store's view. */
export interface BackupStream extends AsyncIterableIterator<Uint8Array, void> {
  /** The suggested file name. */
  readonly fileName: string;
  /** The `Content-Type`, which depends on the format. @internal */
  readonly mediaType: string;
  /** Estimated memory of the overwritten data that the backup keeps alive. */
  readonly retainedBytes?: number;
}

/** A part of an etcd 3 snapshot. `remainingBytes` does not count the checksum, which is the last part. @internal */
export interface SnapshotBlob {
  /** Valid until the next part is requested. */
  readonly blob: Buffer;
  readonly remainingBytes: number;
}

/** Like `BackupStream`. `resultBytes` is the memory of its sorted list of keys. @internal */
export interface SnapshotStream extends AsyncIterableIterator<SnapshotBlob, void> {
  readonly retainedBytes: number;
  readonly resultBytes: number;
}

/** The result of comparing the members' states. */
export interface StateComparison {
  /** The raft index at which the members hashed their stores. */
  readonly raftIndex: number;
  /** Whether every member reported the same hash. An unknown hash never counts as equal. */
  readonly equal: boolean;
  /** SHA-256 hashes by member ID. Null for etcd, and for an unreachable, busy or restarted member. */
  readonly members: Readonly<Record<string, string | null>>;
}

/** The settings of a non-voting member. */
export interface LearnerOptions {
  /** Whether the leader promotes it to voter once it has caught up. Otherwise it remains a read replica. */
  readonly autoPromote: boolean;
}
