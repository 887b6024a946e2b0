// Repairs a snapshot whose raft configuration still has voters that the store lists as removed. They would
// count towards the quorum, so the cluster would tolerate fewer failures than its size suggests.

import type { ConfState, NodeId } from "@kv/raft";

/** Returns the configuration without removed voters, or null if it has none. */
export function withoutRemoved(
  confState: ConfState,
  isRemoved: (id: NodeId) => boolean,
): { readonly confState: ConfState; readonly removed: readonly NodeId[] } | null {
  const removed = confState.voters.filter(isRemoved);
  // A joint configuration is left to raft.
  if (removed.length === 0 || confState.votersOutgoing.length > 0) return null;
  const voters = confState.voters.filter((id) => !isRemoved(id));
  return { confState: { ...confState, voters }, removed };
}
