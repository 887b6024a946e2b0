// The status and metrics that a running node reports.

import type { Status } from "../status.ts";

/**
 * The result of `submit`:
 * - `ok`: queued for the next batch. It may still never be committed.
 * - `dropped`: there is no leader.
 * - `busy`: the queue is full.
 * - `stopped`: the node has stopped or failed.
 */
export type SubmitOutcome = "ok" | "dropped" | "busy" | "stopped";

/** Raft's status plus the state of the driver's queues. */
export interface NodeStatus extends Status {
  readonly isFailed: boolean;
  readonly isSaving: boolean;
  readonly queuedProposals: number;
  /** Submissions dropped because no leader accepted them. */
  readonly droppedProposals: number;
  /** Messages dropped because they were misaddressed, rejected by raft, or exceeded the queue limit. */
  readonly droppedMessages: number;
  readonly metrics: NodeMetrics;
}

/** Counters since the node started. Durations are in milliseconds. */
export interface NodeMetrics {
  readonly sentMessages: number;
  readonly receivedMessages: number;
  /** Number of terms in which this node has seen a leader. */
  readonly leaders: number;
  /** Number of log writes. A mean duration above a few milliseconds indicates a slow disk. */
  readonly saves: number;
  readonly savedEntries: number;
  readonly saveMs: number;
  readonly appliedEntries: number;
  /** Total time spent in the state machine's `apply`. */
  readonly applyMs: number;
  /** Local snapshots written. */
  readonly snapshotsTaken: number;
  /** Snapshots delivered to peers. `snapshotsLost` counts failed transfers. */
  readonly snapshotsDelivered: number;
  readonly snapshotsLost: number;
  /** Snapshots received from a leader and restored. */
  readonly snapshotsReceived: number;
}

/** A mutable `NodeMetrics`. */
export type Counters = { -readonly [Name in keyof NodeMetrics]: number };

export function zeroMetrics(): Counters {
  return {
    sentMessages: 0,
    receivedMessages: 0,
    leaders: 0,
    saves: 0,
    savedEntries: 0,
    saveMs: 0,
    appliedEntries: 0,
    applyMs: 0,
    snapshotsTaken: 0,
    snapshotsDelivered: 0,
    snapshotsLost: 0,
    snapshotsReceived: 0,
  };
}
