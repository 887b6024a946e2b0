// Finds out which members could acknowledge a write now, before a membership change makes the quorum depend on them.
//
// An open connection does not show this, because it outlasts a frozen process or a partition by seconds. A member
// must respond to a new probe, and the leader must report that it keeps up. The second condition excludes a member
// that has a hung disk or is partitioned only from the leader.

import type { NodeId } from "@kv/raft";
import type { Clock } from "../runtime/clock.ts";
import type { MemberProbeResult } from "../api/server-api.ts";

/** How often the leader is queried during the election timeout that a member gets to catch up. */
const CATCH_UP_POLLS = 10;

export interface ReplicationProbeDeps {
  readonly clock: Pick<Clock, "after">;
  readonly electionMs: number;
  readonly leader: () => NodeId;
  /** Queries a member's current status. Never rejects. */
  readonly probe: (id: NodeId) => Promise<MemberProbeResult>;
}

/** Whether the member responds and, within an election timeout, has every entry that is committed now. */
export async function isReplicating(id: NodeId, deps: ReplicationProbeDeps): Promise<boolean> {
  const { clock, electionMs, probe } = deps;
  const leader = deps.leader();
  const [own, first] = await Promise.all([probe(id), id === leader ? null : probe(leader)]);
  if (!own.isReachable) return false;
  let status = first?.status;
  // During an election, or if etcd leads, no member reports the followers' progress.
  if (!status?.followers) return true;
  const targetIndex = status.commit;
  for (let polls = 0; status?.followers; polls++) {
    const follower = status.followers[id];
    if (follower !== undefined && status.commit - follower.behind >= targetIndex) return true;
    if (polls === CATCH_UP_POLLS) break;
    await new Promise<void>((resolve) => void clock.after(electionMs / CATCH_UP_POLLS, resolve));
    ({ status } = await probe(leader));
  }
  return false;
}

/** Returns the replicating members among `ids`. Stops waiting for the others once it has found `enough`. */
export function findReplicating(
  ids: readonly NodeId[],
  enough: number,
  deps: ReplicationProbeDeps,
): Promise<ReadonlySet<NodeId>> {
  const found = new Set<NodeId>();
  return new Promise((resolve, reject) => {
    const probes = ids.map(async (id) => {
      if (await isReplicating(id, deps)) found.add(id);
      if (found.size >= enough) resolve(found);
    });
    Promise.all(probes).then(() => resolve(found), reject);
  });
}
