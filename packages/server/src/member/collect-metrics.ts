// Collects a member's metrics from its components.

import type { MemberServer } from "../api/server-api.ts";
import { NONE, type NodeId } from "@kv/raft";
import { quotaMetrics } from "../memory/quota-metrics.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import type { ServerMetrics } from "../stats/metrics.ts";
import type { Stats } from "../stats/stats.ts";

/** Counters that the server itself maintains. */
export interface Counts {
  /** Non-recursive reads of a key or directory. */
  reads: number;
  recursiveReads: number;
  /** Stale reads of the /kv/, v3 and Consul APIs. */
  staleReads: number;
  watches: number;
  leaderChanges: number;
}

/** Returns the current metrics. Histograms are live references, and other values are copies. */
export function collectMetrics(stack: RaftStack, stats: Stats, counts: Counts): ServerMetrics {
  const { id, proposals, snapshots, store, leadership, transport } = stack;
  const { commit, progress } = stack.node.status();
  const others = stack.cluster.members().filter((member) => member.id !== id);
  const isActive = (other: NodeId): boolean => transport.activeSince(other) !== null;
  return {
    walFsync: stack.fsyncDurations,
    diskWaitMs: stack.disk.waitMs,
    snapshotEncode: snapshots.encodeDurations,
    snapshotSave: snapshots.saveDurations,
    proposal: proposals.durations,
    proposalsPending: proposals.waiting.size,
    proposalsFailed: proposals.failedCount,
    hasLeader: leadership.leader !== NONE,
    isLeader: leadership.leader === id,
    leaderChanges: counts.leaderChanges,
    isModern: stack.compatMode.compat === "modern",
    savedIndex: stack.diskStatus.savedIndex,
    committedIndex: commit,
    appliedIndex: stack.applier.index,
    reads: counts.reads,
    recursiveReads: counts.recursiveReads,
    watchRequests: counts.watches,
    sentAppends: stats.sentAppends(),
    peers: others.map((other) => ({
      ...stats.peer(other.id),
      isActive: isActive(other.id),
      entriesBehind:
        progress === null || !isActive(other.id)
          ? null
          : Math.max(0, commit - (progress[other.id]?.match ?? 0)),
    })),
    txns: stack.applier.txns.counts(),
    v3: { ...stack.applier.txns.v3Writes(), keyCount: store.flat.size },
    leaseCount: store.leases.size,
    leaseLimit: stack.memory.budget.leaseLimit,
    quotas: quotaMetrics(stack.quotas),
    keyCount: store.fileCount,
    valueChars: store.valueChars,
    store: store.stats(),
    memory: stack.memory.budget.metrics(stack.raftLogBytes()),
  };
}

/** Returns the part of the metrics that a member reports in its status. */
export function capacityOf({
  memory,
  leaseCount = 0,
  leaseLimit = Infinity,
  quotas,
}: ServerMetrics): MemberServer["capacity"] {
  const limitedBy = memory?.limitedBy ?? [];
  return {
    memory:
      memory !== undefined && Number.isFinite(memory.limit.keysBytes)
        ? {
            usedBytes: memory.used.keysBytes,
            budgetBytes: memory.limit.keysBytes,
            full: memory.isFull === true,
            ...(limitedBy.length > 0 && { limitedBy }),
          }
        : null,
    leaseRatio: leaseCount / leaseLimit,
    quotaRatio: quotas?.maxUsedRatio ?? 0,
  };
}
