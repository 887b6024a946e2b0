// Keeps a node that joins under a previously used ID from acting on that ID's earlier membership.
//
// A joining node replays the raft log from the start, and so passes through old configurations. If one of them
// lists the node as the only voter, the node could elect itself while the real cluster keeps running. Three
// rules prevent this split brain:
//
// - The node does not commit an entry that adds it until it has caught up (`committableIndex`). The commit
//   index is durable, so this rule also holds after a restart.
// - The node does not campaign while it lacks entries that were committed when it joined
//   (`CommitRegressionGuard.isJoining`). This also covers an old snapshot, until the node restarts.
// - The driver does not send a snapshot in which the recipient is the only voter (`isOnlyVoter`). The core
//   does, like etcd's.

import { PAGE_SIZE_BYTES } from "./conf-entries.ts";
import { addsMember } from "./log-conflict.ts";
import { isEntries } from "./log.ts";
import type { Raft } from "./raft.ts";
import type { ConfState, NodeId } from "./types.ts";

/**
 * Returns how far a node that is not yet a member may commit, given that the leader has committed `index` and
 * possibly more. Entries of earlier terms are committed only up to the first one that adds this node.
 */
export function committableIndex({ id, log, term }: Raft, index: number): number {
  if (index > log.lastIndex || log.matchTerm(index, term)) return index;
  for (let next = log.committed + 1; next <= index;) {
    const page = log.slice(next, index + 1, PAGE_SIZE_BYTES);
    if (!isEntries(page)) break;
    const addition = page.find((entry) => addsMember(entry, id));
    if (addition !== undefined) return addition.index - 1;
    next += page.length;
  }
  return index;
}

/**
 * Returns whether `id` is the only voter. Such a voter has stored every committed entry, so it needs a snapshot
 * with this configuration only if it has lost its disk.
 */
export function isOnlyVoter({ voters, votersOutgoing }: ConfState, id: NodeId): boolean {
  return voters.length === 1 && voters[0] === id && votersOutgoing.length === 0;
}
