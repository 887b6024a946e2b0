// Derives the membership from conf-change entries without applying them to a store.

import { ConfChangeType, EntryType, RaftError } from "@kv/raft";
import type { ConfChange, ConfState, Entry, MemoryStorage, NodeId } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import type { Member } from "../api/server-api.ts";
import { decodeMemberContext } from "./member.ts";

/** The membership after a sequence of conf changes. It does not know which ones the applier would reject. */
export class ConfChangeFold {
  readonly members: Map<NodeId, Member>;
  readonly voters: Set<NodeId>;
  readonly learners: Set<NodeId>;
  readonly removed: Set<NodeId> = new Set();

  constructor(confState: ConfState | null = null, members: readonly Member[] = []) {
    this.members = new Map(members.map((member) => [member.id, member]));
    this.voters = new Set(confState?.voters);
    this.learners = new Set(confState?.learners);
  }

  /** Applies the conf changes among `entries`. Skips undecodable ones, as raft does. */
  applyEntries(entries: readonly Entry[]): this {
    for (const { type, data } of entries) {
      try {
        if (type === EntryType.ConfChange && data !== null) this.apply(decodeConfChange(data));
      } catch (error) {
        if (!(error instanceof RaftError)) throw error;
      }
    }
    return this;
  }

  apply({ id, type, nodeId, context }: ConfChange): void {
    if (type === ConfChangeType.RemoveNode) {
      this.members.delete(nodeId);
      this.learners.delete(nodeId);
      this.removed.add(nodeId);
      // Raft keeps the last voter, unless --force-new-cluster, whose changes have ID 0, removes it.
      if (this.voters.size > 1 || id === "0") this.voters.delete(nodeId);
      return;
    }
    // The promotion of an etcd 3 learner carries no peer URLs.
    const member = context === null ? null : decodeMemberContext(context);
    if (member !== null && member.peerUrls.length > 0) this.members.set(nodeId, { ...member, id: nodeId });
    if (type === ConfChangeType.UpdateNode) return;
    // Only an ID that was never a member can be added, so an earlier removal of it had no effect.
    this.removed.delete(nodeId);
    if (type === ConfChangeType.AddLearner) this.learners.add(nodeId);
    else {
      this.learners.delete(nodeId);
      this.voters.add(nodeId);
    }
  }
}

/**
 * The members that committed entries remove. They must count as removed during the WAL replay: after
 * --force-new-cluster they may run as a separate cluster, and this member would follow their leader or, if it
 * is a copy of one of them, be mistaken for it.
 */
export function pendingRemovals(log: MemoryStorage): ReadonlySet<NodeId> {
  const last = Math.min(log.initialState().hardState.commit, log.lastIndex());
  const entries = log.entries(log.firstIndex(), last + 1, Number.POSITIVE_INFINITY);
  return new ConfChangeFold().applyEntries(typeof entries === "object" && "length" in entries ? entries : [])
    .removed;
}
