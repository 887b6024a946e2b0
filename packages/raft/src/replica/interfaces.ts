// The public types of a replica.

import type { MemoryStorage } from "../memory-storage.ts";
import type { Clock, RaftNode, SnapshotFiles, StableStorage, Transport, WaitOptions } from "../node/index.ts";
import type { NodeId } from "../types.ts";

/**
 * Your state machine. It keeps its state in memory and starts empty: the replica rebuilds it at each start from
 * the latest snapshot and the commands after it. Commands and results are JSON values.
 */
export interface ReplicatedMachine<Command, Result> {
  /**
   * Executes a committed command. It must be synchronous and deterministic, without clocks, randomness or I/O.
   * Throw to reject a command, before changing any state: `propose` then rejects with a `CommandError`.
   */
  apply(command: Command): Result;
  /**
   * Serializes the whole state. Chunks are read while later commands are applied, so a generator must copy or
   * freeze the state before its first `await` or `yield`.
   */
  snapshot(): Uint8Array | AsyncIterable<Uint8Array>;
  /** Replaces the whole state with the output of `snapshot`. Do not modify `data`. An exception is fatal. */
  restore(data: Uint8Array): void;
}

/** A member of the cluster. */
export interface ReplicaMember {
  /** The member's name. It can be used again after the member has been removed. */
  readonly id: string;
  /** The ID that raft uses for the member. It is never reused. */
  readonly nodeId: NodeId;
  /** The address at which the transport reaches the member. */
  readonly address: string;
  /** Whether the member is still catching up after joining. A learner does not count toward a quorum. */
  readonly isLearner: boolean;
}

/** The identity and address of a member. */
export type MemberRecord = Omit<ReplicaMember, "isLearner">;

/** Options for `Replica.propose`. */
export interface ProposeOptions extends WaitOptions {
  /**
   * An idempotency key of 1 to 256 characters, such as a UUID. A later command with the same key, on any member,
   * is not applied and gets the first command's result. The cluster remembers the latest 65,536 keys, or fewer if
   * the keys and results exceed 8 Mi characters of JSON.
   */
  readonly requestId?: string;
}

/** A running member of a replicated state machine. Every method works on every member. */
export interface Replica<Command, Result> extends AsyncDisposable {
  /** This member's name. */
  readonly id: string;
  /** The name of the leader, or null if there is none or this member has not applied its addition yet. */
  readonly leader: string | null;
  /** The members, as far as this member has applied the raft log. */
  readonly members: readonly ReplicaMember[];
  /** The raft node, for `status`, events and `transferLeader`. Do not propose or change members through it. */
  readonly node: RaftNode;
  /**
   * Resolves when the replica has released its resources, after `stop` or its removal from the cluster. Rejects
   * with E_FATAL if the disk failed. If nothing handles that rejection, Node.js exits.
   */
  readonly stopped: Promise<"stopped" | "removed">;
  /**
   * Replicates a command, and resolves with its result once this member has applied it. The command is resent
   * after leader changes and lost connections, and applied at most once. Concurrent commands may be reordered.
   *
   * Rejects with a `CommandError` if `apply` threw, with `signal.reason`, or with a RaftError:
   * - E_CONFIG (not JSON, or over 4 MiB), E_BUSY, E_PROPOSAL_DROPPED, E_STOPPED, E_FATAL: not applied.
   * - E_UNKNOWN: may have been applied, as after an abort. Retry with the same `requestId`.
   */
  propose(command: Command, options?: ProposeOptions): Promise<Result>;
  /**
   * Waits until the local state machine includes every command acknowledged before this call, which makes the
   * next read from it linearizable. Rejects like `RaftNode.read`.
   */
  read(options?: WaitOptions): Promise<void>;
  /**
   * Removes a member, which then stops. Rejects with E_CONF_CHANGE if there is no such member or it is the last
   * voter, or like `read`. After E_UNKNOWN the removal may still take effect.
   */
  removeMember(id: string, options?: WaitOptions): Promise<void>;
  /** Transfers leadership if this member leads, rejects pending calls and releases all resources. Idempotent. */
  stop(): Promise<void>;
}

/** A replica, plus the methods that connect it to a transport. Pass received messages to `node.step`. */
export interface ReplicaDriver<Command, Result> extends Replica<Command, Result> {
  /**
   * Adds a learner, which the leader promotes once it has caught up. Idempotent. Rejects like `removeMember`,
   * with E_CONF_CHANGE if the name or node ID is taken.
   */
  addMember(member: MemberRecord, options?: WaitOptions): Promise<void>;
  /** Whether a member has ever run. If so, it must not start with empty storage. */
  hasStarted(nodeId: NodeId): boolean;
  /** Whether a member was removed. The transport must reject its messages. */
  isRemoved(nodeId: NodeId): boolean;
  /** Reports that a peer rejected this member as removed, which stops the replica. */
  reportRemoved(): void;
  /** Takes back proposals that the transport did not send. Optional: without it, they are resent later. */
  returned(data: readonly Uint8Array[]): void;
  /** Resends the pending commands. Optional: without it, they are resent after an election timeout. */
  onLeaderReconnected(): void;
}

/** Options for `runReplica`. */
export interface ReplicaOptions<Command, Result> {
  /** This member. If its address has changed, the replica announces the new one. */
  readonly self: MemberRecord;
  /** The members of a new cluster, identical on each of them. Omit it when restarting or joining. */
  readonly bootstrap?: readonly MemberRecord[];
  readonly machine: ReplicatedMachine<Command, Result>;
  /** The contents of `stable` at startup. */
  readonly memory: MemoryStorage;
  readonly stable: StableStorage;
  /** See `NodeOptions.snapshotFiles`. */
  readonly snapshotFiles?: SnapshotFiles;
  /** The transport. It may drop, duplicate and reorder any message. */
  readonly transport: Transport;
  /** Whether the transport calls `node.reportSnapshot` for every snapshot. Default false. */
  readonly reportsSnapshots?: boolean;
  readonly clock: Clock;
  /** Returns a uniform integer in [0, n). It must not repeat its sequence after a restart. */
  readonly random: (n: number) => number;
  /** The heartbeat interval. The election timeout is ten times as long. Default 100 ms. */
  readonly heartbeatMs?: number;
  /** The number of commands between snapshots. 64 MiB of commands also trigger one. Default 10,000. */
  readonly snapshotEntries?: number;
  /** Called if `machine.snapshot` throws. The raft log grows until a snapshot succeeds. */
  readonly onSnapshotError: (error: unknown) => void;
  /** Called whenever the members or their addresses may have changed, including during `runReplica`. */
  readonly onMembers?: (members: readonly ReplicaMember[]) => void;
  /** Called once after the node has stopped, to close the transport. */
  readonly onStop?: () => Promise<void>;
}
