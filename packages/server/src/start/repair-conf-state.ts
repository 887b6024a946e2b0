// Who votes is kept twice in a snapshot: as raft's configuration, and as the membership in the store. Where a removed
// member still counts as a voter, the cluster needs more members than it has, and stops when one of them dies.

import type { ConfState, NodeId } from "@kv/raft";

/** The configuration without voters that were removed from the cluster; null when it has none. */
export function withoutRemoved(
  confState: ConfState,
  isRemoved: (id: NodeId) => boolean,
): { readonly confState: ConfState; readonly removed: readonly NodeId[] } | null {
  const removed = confState.voters.filter(isRemoved);
  // In a joint configuration two sets of voters decide together: that is raft's own affair.
  if (removed.length === 0 || confState.votersOutgoing.length > 0) return null;
  const voters = confState.voters.filter((id) => !isRemoved(id));
  return { confState: { ...confState, voters }, removed };
}
