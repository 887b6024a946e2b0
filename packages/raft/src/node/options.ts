// Node options and their defaults.

import type { BootstrapPeer } from "../bootstrap.ts";
import type { RaftError } from "../errors.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import type { RaftOptions } from "../options.ts";
import type { SnapshotPolicy } from "./auto-snapshots.ts";
import type { Clock } from "./clock.ts";
import type {
  AsyncStateMachine,
  SnapshotFiles,
  StableStorage,
  StateMachine,
  Transport,
} from "./interfaces.ts";
import type { UnsavedRules } from "./unsaved-entries.ts";

export const DEFAULT_QUEUED_PROPOSALS = 16_384;
export const DEFAULT_QUEUED_MESSAGES = 4_096;
export const DEFAULT_SNAPSHOT_TIMEOUT_MS = 60_000;

/** Options for `runNode`. */
export interface NodeOptions {
  readonly raft: Omit<RaftOptions, "storage" | "asyncStorageWrites">;
  /** The contents of `stable` at startup. Only the node may modify it afterwards. */
  readonly memory: MemoryStorage;
  readonly stable: StableStorage;
  /**
   * Keeps snapshot state in files instead of memory. `transport` must then support snapshots that have a
   * `source` instead of `data`. By default, the latest snapshot's state stays in `memory`.
   */
  readonly snapshotFiles?: SnapshotFiles;
  readonly transport: Transport;
  readonly machine: StateMachine;
  readonly clock: Clock;
  readonly tickMs: number;
  /** Ticks to count as already elapsed at startup, which speeds up the first election. Default 0. */
  readonly initialTicks?: number;
  /**
   * The initial members of a new cluster. Pass the same list, in the same order, on every member. The state
   * machine must accept all of them.
   */
  readonly bootstrap?: readonly BootstrapPeer[];
  /** Enables automatic snapshots. Without it, call `createSnapshot` periodically. */
  readonly snapshots?: SnapshotPolicy;
  /**
   * Milliseconds to wait for `reportSnapshot` or an acknowledgement before resending a snapshot. Doubles
   * after each consecutive timeout. Infinity disables it. Unused if the transport has `sendSnapshot`. Default
   * 60,000.
   */
  readonly snapshotTimeoutMs?: number;
  /** Maximum number of proposals waiting for the disk or for a leader. Default 16,384. */
  readonly maxQueuedProposals?: number;
  /** Maximum number of received messages waiting to be stepped. Default 4,096. */
  readonly maxQueuedMessages?: number;
  /**
   * Lets the node propose and apply entries without waiting for its own disk, while its unsaved entries take less than
   * this many bytes of memory. A committed entry is still durable on a quorum. After a crash, the node may have fewer
   * entries than it had applied, so the state machine must not be persistent. Default 0, which saves first.
   */
  readonly maxUnsavedBytes?: number;
  /** @internal */
  readonly unsavedRules?: UnsavedRules;
  /**
   * Returns whether a client watches the local state, or has read it without `read` since the last call. If none does, a
   * follower may learn of a commit a few milliseconds later. Default: always true.
   *
   * @internal
   */
  readonly hasReaders?: () => boolean;
  /**
   * Called once if the node fails. Exit the process, because the state on disk is unknown. Without this
   * callback or an `error` listener, the node prints the error to the console.
   */
  readonly onFatal?: (error: RaftError) => void;
}

/** Options for a node with an asynchronous state machine. */
export interface AsyncNodeOptions extends Omit<NodeOptions, "machine"> {
  readonly machine: AsyncStateMachine;
}
