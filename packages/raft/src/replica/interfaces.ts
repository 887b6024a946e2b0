// The public types of a replica.

import type { MemoryStorage } from "../memory-storage.ts";
import type { Message } from "../message.ts";
import type { Clock, RaftNode, SnapshotFiles, StableStorage, Transport, WaitOptions } from "../node/index.ts";
import type { NodeId } from "../types.ts";
import type { ReplicaMetrics } from "./metrics.ts";

/** Describes the command that is being applied. It is the same on every member, and in every replay. */
export interface ApplyContext {
  /** The raft index. It increases with gaps, and starts again in a cluster that was restored from a backup. */
  readonly index: number;
  /**
   * Milliseconds since the Unix epoch: the latest time at which a member, by its own clock, sent this command or an
   * earlier one. It never decreases. It is 0 while the cluster has a member of 1.5.
   */
  readonly timeMs: number;
}

/**
 * Your state machine. It starts empty: the replica rebuilds it at each start from the latest snapshot and the
 * commands after it. A command is a JSON value or a Uint8Array, and a result is a JSON value.
 */
export interface ReplicatedMachine<Command, Result> {
  /**
   * Executes a committed command. It must be synchronous and deterministic, without clocks or randomness.
   * To reject a command, throw a `CommandError` before changing any state. Other exceptions stop this member.
   */
  apply(command: Command, context: ApplyContext): Result;
  /**
   * Serializes the whole state. Chunks are read while later commands are applied, so a generator must copy or
   * freeze the state before its first `await` or `yield`.
   */
  snapshot(): Uint8Array | AsyncIterable<Uint8Array>;
  /**
   * Replaces the whole state with the output of `snapshot`. Do not modify `data`. If it returns a promise,
   * commands and reads wait for it. An exception or rejection is fatal.
   */
  restore(data: Uint8Array): void;
}

/** A state machine that restores its state from a stream, such as a database. */
export interface StreamingMachine<Command, Result> extends Pick<ReplicatedMachine<Command, Result>, "apply"> {
  /** See `ReplicatedMachine.snapshot`. If it returns a promise, no command is applied until that settles. */
  snapshot(): Uint8Array | AsyncIterable<Uint8Array> | Promise<Uint8Array | AsyncIterable<Uint8Array>>;
  /**
   * Takes the place of `restore`. It must read all chunks, whose boundaries differ from those of `snapshot`, and
   * must not modify them. The chunks of an earlier `snapshot` call may still be being read.
   */
  restoreStream(chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /** Not called if the machine has `restoreStream`. */
  restore?(data: Uint8Array): unknown;
}

/** The replica's record of a transaction, from which it recovers the results for retries after a restart. */
export interface Receipt {
  /** The index of the transaction's last entry. */
  readonly index: number;
  /** Store it unchanged. */
  readonly text: string;
  /** Delete the other receipts, except those with an index from `keepFrom` up to, but excluding, `index`. */
  readonly keepFrom: number;
}

/**
 * A state machine that keeps its state on disk, so that a restart applies only the commands that it lacks.
 *
 * It needs no fsync for a transaction: after a power loss it may lack the latest ones, but never a part of one.
 * After a crash in `restoreStream`, it must have the previous state, the new state, or no state and no receipts.
 * A snapshot may include or omit the receipts.
 */
export interface PersistentMachine<Command, Result> extends StreamingMachine<Command, Result> {
  /** Returns the index of the latest stored receipt, or 0 if there is none. Called at each start. */
  appliedIndex(): number;
  /** Returns the text of the first stored receipt whose index is at least `index`. */
  readReceipt(index: number): string | undefined;
  /**
   * Calls `applyAll` once, which calls `apply` for any number of commands. It then stores their changes and the
   * receipt atomically. It must be synchronous. If `applyAll` throws, it must store nothing and rethrow.
   */
  transaction(applyAll: () => Receipt): void;
}

/** Any state machine that a replica accepts: it has `restore` or `restoreStream`, and `snapshot` may be async. */
export type AnyMachine<Command, Result> =
  | StreamingMachine<Command, Result>
  | PersistentMachine<Command, Result>
  | {
      /** See {@link ReplicatedMachine.apply}. */
      apply(command: Command, context: ApplyContext): Result;
      /** See {@link StreamingMachine.snapshot}. */
      snapshot(): ReturnType<StreamingMachine<Command, Result>["snapshot"]>;
      /** See {@link ReplicatedMachine.restore}. */
      restore(data: Uint8Array): unknown;
    };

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
   * is not applied and gets the first command's result. If its JSON text or bytes differ, it fails with
   * E_REQUEST_ID_REUSED. The cluster remembers a key for at least `retryWindowMs`.
   * If that window holds 1,048,576 keys, or 64 Mi characters of keys and results, new keys fail with E_BUSY.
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
  /** The raft node, for debugging. It uses raft IDs instead of names. Do not propose or change members through it. */
  readonly node: RaftNode;
  /**
   * Resolves when the replica has released its resources, after `stop` or its removal from the cluster. Rejects
   * with E_FATAL if the disk or the state machine failed. If that rejection is unhandled, Node.js exits.
   */
  readonly stopped: Promise<"stopped" | "removed">;
  /**
   * Waits until this member is a voter and has applied every command acknowledged before this call. It has no
   * timeout by default, because catching up takes as long as the state is large. Rejects like `read`.
   */
  ready(options?: WaitOptions): Promise<void>;
  /**
   * Replicates a command, and resolves with its result once this member has applied it. The command is resent
   * after leader changes and lost connections, and applied at most once. Concurrent commands may be reordered.
   *
   * Rejects with a `CommandError` if `apply` threw one, with `signal.reason`, or with a RaftError:
   * - E_CONFIG (invalid, or over 4 MiB), E_BUSY, E_REQUEST_ID_REUSED, E_PROPOSAL_DROPPED, E_STOPPED, E_FATAL: not applied.
   * - E_UNKNOWN: may have been applied, as after an abort. Retry with the same `requestId`.
   */
  propose(command: Command, options?: ProposeOptions): Promise<Result>;
  /**
   * Waits until the local state machine includes every command acknowledged before this call, which makes the
   * next read from it linearizable. Rejects like `RaftNode.read`.
   */
  read(options?: WaitOptions): Promise<void>;
  /**
   * Removes a member, which then stops. Rejects with E_CONF_CHANGE if there is no such member, it is the last
   * voter or the reachable voters that remain are no quorum, or like `read`.
   * After E_UNKNOWN the removal may still take effect.
   */
  removeMember(id: string, options?: WaitOptions): Promise<void>;
  /**
   * Resolves once the member `id` is the leader. Rejects with E_CONFIG if there is no such member, with
   * E_UNAVAILABLE if it is a learner or is not elected in time, or like `read`.
   */
  transferLeader(id: string, options?: WaitOptions): Promise<void>;
  /** Returns this member's current metrics. */
  metrics(): ReplicaMetrics;
  /**
   * Rejects new commands, and waits up to five election timeouts for this member's pending ones. Then it transfers
   * leadership if this member leads, rejects the remaining calls and releases all resources. Idempotent.
   */
  stop(): Promise<void>;
}

/** A replica, plus the methods that connect it to a transport. */
export interface ReplicaDriver<Command, Result> extends Replica<Command, Result> {
  /** Accepts a message from a peer. See `RaftNode.step`. */
  step(message: Message): void;
  /**
   * Adds a learner, which the leader promotes once it has caught up. Idempotent. Rejects like `removeMember`,
   * with E_CONF_CHANGE if the name or node ID is taken. It replaces a learner of that name that has never started.
   */
  addMember(member: MemberRecord, options?: WaitOptions): Promise<void>;
  /** Whether a member has ever run. If so, it must not start with empty storage. */
  hasStarted(nodeId: NodeId): boolean;
  /** See `StoredMembership.firstNonce`. This one covers the applied entries. @internal */
  readonly firstNonce?: number | null | undefined;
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
export interface ReplicaOptions<Command, Result, Machine = ReplicatedMachine<Command, Result>> {
  /** This member. If its address has changed, the replica announces the new one. */
  readonly self: MemberRecord;
  /** The members of a new cluster, identical on each of them. Omit it when restarting or joining. */
  readonly bootstrap?: readonly MemberRecord[];
  readonly machine: Machine;
  /**
   * By default, any exception from `apply` but a `CommandError` stops this member. It only rejects a command
   * from before the upgrade of the cluster's last member of 1.5. True stops the member for
   * those commands too. False rejects every such command, so a local failure makes this member diverge.
   */
  readonly strict?: boolean;
  /**
   * Called if `apply` throws anything but a `CommandError` or returns an invalid result, at most once per election
   * timeout for each error name and code. Default: `console.error`.
   */
  readonly onApplyError?: (error: unknown) => void;
  /** How long the cluster remembers a `requestId` at least. The leader's value counts. Default 30,000 ms. */
  readonly retryWindowMs?: number;
  /** Resolves with whether a member responds. Without it, `removeMember` cannot check that a quorum remains. */
  readonly isReachable?: (member: ReplicaMember) => Promise<boolean>;
  /**
   * Until this resolves, the member does not record that it has started (see `hasStarted`), and its commands wait.
   * A rejection is fatal.
   */
  readonly confirmed?: Promise<void>;
  /** If this aborts, the replica stops, and `stopped` rejects with E_FATAL and the reason as its cause. */
  readonly failure?: AbortSignal;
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
  /** Returns milliseconds since the Unix epoch, for `ApplyContext.timeMs`. Default `Date.now`. */
  readonly wallClock?: () => number;
  /** Returns a uniform integer in [0, n). It must not repeat its sequence after a restart. */
  readonly random: (n: number) => number;
  /** The heartbeat interval. The election timeout is ten times as long. Default 100 ms. */
  readonly heartbeatMs?: number;
  /** Fixes the snapshot interval at this many commands or 64 MiB. Default: 10,000, and more for a large state. */
  readonly snapshotEntries?: number;
  /** Called if `machine.snapshot` throws. The raft log grows until a snapshot succeeds. */
  readonly onSnapshotError: (error: unknown) => void;
  /** Called whenever the members or their addresses may have changed, including during `runReplica`. */
  readonly onMembers?: (members: readonly ReplicaMember[]) => void;
  /**
   * Called with each new value of `Replica.leader`, and with null once the replica stops. An exception is fatal.
   * A deposed leader may learn of it late, so two members can both believe that they lead.
   */
  readonly onLeaderChange?: (leader: string | null) => void;
  /** Called once after the node has stopped, to close the transport. */
  readonly onStop?: () => Promise<void>;
}
