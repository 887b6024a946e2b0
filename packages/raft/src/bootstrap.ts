// Bootstraps a new cluster the way etcd 2.x does: every member starts with the same committed entries, one
// AddNode change per member.

import { encodeConfChange } from "./codec/index.ts";
import { applyChange } from "./apply-conf-change.ts";
import type { Raft } from "./raft.ts";
import { ConfChangeType, EntryType, NONE, type ConfChange, type Entry, type NodeId } from "./types.ts";

/** A member of a new cluster. `context` is opaque application data. */
export interface BootstrapPeer {
  readonly id: NodeId;
  readonly context?: Uint8Array;
}

const FIRST_TERM = 1;

/** Initializes an empty node's log with the given peers. */
export function bootstrap(raft: Raft, peers: readonly BootstrapPeer[]): void {
  const changes = peers.map((peer): ConfChange => ({
    id: NONE,
    type: ConfChangeType.AddNode,
    nodeId: peer.id,
    context: peer.context ?? null,
  }));
  const entries = changes.map((change, i): Entry => ({
    term: FIRST_TERM,
    index: i + 1,
    type: EntryType.ConfChange,
    data: encodeConfChange(change),
  }));
  raft.becomeFollower(FIRST_TERM, NONE);
  raft.log.append(entries);
  raft.log.commitTo(entries.length);
  // Apply the changes now so that the node can campaign. The application applies them again when they arrive
  // in a Ready.
  for (const change of changes) {
    const error = applyChange(raft, change);
    if (error !== null) throw error;
  }
}
