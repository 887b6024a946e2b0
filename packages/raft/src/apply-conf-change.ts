// Applies committed configuration changes. A change takes effect when its entry is applied, not when it is
// appended.

import { changeConfiguration } from "./conf-change.ts";
import type { RaftError } from "./errors.ts";
import type { Raft } from "./raft.ts";
import { broadcastAppend, sendNextEntries } from "./replication.ts";
import { NONE, Role, type ConfChange, type ConfChangeV2 } from "./types.ts";

/**
 * Applies a configuration change. An invalid change has no effect and is returned as an error instead of
 * thrown, because every replica must reach the same decision and keep running.
 */
export function applyChange(raft: Raft, change: ConfChange | ConfChangeV2): RaftError | null {
  const result = changeConfiguration(raft.tracker.config, change);
  if ("error" in result) return result.error;
  raft.switchConfiguration(result.confState, result.renewed);
  if (raft.role === Role.Leader) adaptLeader(raft);
  return null;
}

function adaptLeader(raft: Raft): void {
  const self = raft.tracker.get(raft.id);
  if (self === undefined || self.isLearner) {
    if (raft.options.stepDownOnRemoval) raft.becomeFollower(raft.term, NONE);
    return;
  }
  // A smaller quorum may commit more entries. Otherwise, probe newly added peers immediately.
  if (raft.maybeCommit()) {
    broadcastAppend(raft);
  } else {
    for (const peer of raft.tracker.progresses) if (peer.id !== raft.id) sendNextEntries(raft, peer);
  }
  if (raft.leadTransferee !== NONE && !raft.tracker.isVoter(raft.leadTransferee)) {
    raft.leadTransferee = NONE;
  }
}
