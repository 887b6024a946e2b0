// The metrics of a replica, with members' names in place of raft IDs.

import type { NodeMetrics, NodeStatus } from "../node/index.ts";
import type { ReplicaMember } from "./interfaces.ts";

/** A copy of a member's gauges and counters. It is plain JSON data. */
export interface ReplicaMetrics extends NodeMetrics {
  readonly term: number;
  /** The position of the last entry in this member's raft log. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  /** The calls to `propose` on this member that have not settled. */
  readonly pendingCommands: number;
  /** Whether a WAL write is in progress. If it stays true, the disk is hung. */
  readonly isSaving: boolean;
  /** On the leader, how many of its entries each other member has not acknowledged, by name. Otherwise empty. */
  readonly followerLag: Readonly<Record<string, number>>;
}

/** See `Replica.metrics`. */
export function metricsOf(
  status: NodeStatus,
  members: readonly ReplicaMember[],
  pendingCommands: number,
): ReplicaMetrics {
  const { term, lastTerm, lastIndex, commit, applied, isSaving, progress } = status;
  const lags = members.flatMap(({ id, nodeId }) => {
    const match = nodeId === status.id ? undefined : progress?.[nodeId]?.match;
    return match === undefined ? [] : [[id, lastIndex - match] as const];
  });
  return {
    term,
    lastTerm,
    lastIndex,
    commitIndex: commit,
    appliedIndex: applied,
    pendingCommands,
    isSaving,
    followerLag: Object.fromEntries(lags),
    ...status.metrics,
  };
}
