// Decides whether a member counts toward quorum, that is, whether it could acknowledge a write now. Membership changes,
// leader transfers, `kvctl cluster status` and the console all use this answer.
//
// Neither /health nor an open connection shows it. A member serves clients while its disk hangs, and a connection
// outlasts a frozen process or a partition by seconds.

import type { NodeId } from "@kv/raft";
import type { MemberProbeResult } from "../api/server-api.ts";
import type { MemberStatus, QuorumFault } from "../api/status-api.ts";
import type { Clock } from "../runtime/clock.ts";

/** How often a member is probed during the election timeout that it gets to catch up. */
const CATCH_UP_POLLS = 10;

export interface QuorumFaultDeps {
  readonly clock: Pick<Clock, "now" | "after">;
  readonly electionMs: number;
  readonly leader: () => NodeId;
  /** The local commit index. */
  readonly commit: () => number;
  /** Queries a member's current status. Never rejects. */
  readonly probe: (id: NodeId) => Promise<MemberProbeResult>;
}

/**
 * Returns null if the member counts toward quorum: it responds, its disk saves, and within an election timeout it has
 * saved every entry that is committed now.
 */
export async function findQuorumFault(id: NodeId, deps: QuorumFaultDeps): Promise<QuorumFault | null> {
  const { clock, electionMs, probe } = deps;
  let target: { readonly index: number; readonly dueMs: number } | null = null;
  for (;;) {
    const leaderId = deps.leader();
    const [member, leader] = await Promise.all([probe(id), id === leaderId ? null : probe(leaderId)]);
    if (!member.isReachable) return "unreachable";
    const { disk, commit = 0 } = member.status ?? {};
    if (disk !== undefined && disk.waitMs >= electionMs) return "disk stalled";
    target ??= {
      index: Math.max(deps.commit(), commit, leader?.status?.commit ?? 0),
      dueMs: clock.now() + electionMs,
    };
    const savedIndex = acknowledgedIndex(id, leader?.status ?? null) ?? disk?.savedIndex;
    // Without a report from the leader, nothing more is known about a member of etcd or of kv 1.5.
    const hasCaughtUp = savedIndex === undefined || savedIndex >= target.index;
    const isThrottled = disk?.isThrottled === true;
    if (hasCaughtUp && !isThrottled) return null;
    if (clock.now() >= target.dueMs) return isThrottled ? "snapshot stalled" : "lagging";
    await new Promise<void>((resolve) => void clock.after(electionMs / CATCH_UP_POLLS, resolve));
  }
}

/**
 * Returns the last committed entry that a follower has acknowledged, or null if no leader reports it. Unlike the
 * follower's own report, it also reveals a broken link to the leader.
 */
function acknowledgedIndex(id: NodeId, leader: MemberStatus | null): number | null {
  if (!leader?.followers) return null;
  const follower = leader.followers[id];
  return follower === undefined ? 0 : leader.commit - follower.behind;
}

/** Returns the faults among `ids`. Once `enough` members count toward quorum, it returns no faults without waiting. */
export function findQuorumFaults(
  ids: readonly NodeId[],
  enough: number,
  faultOf: (id: NodeId) => Promise<QuorumFault | null>,
): Promise<ReadonlyMap<NodeId, QuorumFault>> {
  const faults = new Map<NodeId, QuorumFault>();
  let countingCount = 0;
  return new Promise((resolve, reject) => {
    const checks = ids.map(async (id) => {
      const fault = await faultOf(id);
      if (fault !== null) faults.set(id, fault);
      else if (++countingCount >= enough) resolve(new Map());
    });
    Promise.all(checks).then(() => resolve(faults), reject);
  });
}

/** Looks a member up in the result of `MemberServer.quorumFaults`. A member that was added meanwhile has not started yet. */
export function quorumFaultIn(
  faults: ReadonlyMap<NodeId, QuorumFault | null>,
  id: NodeId,
): QuorumFault | null {
  return faults.has(id) ? (faults.get(id) ?? null) : "unreachable";
}
