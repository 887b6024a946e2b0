// Reads the membership from a replica's storage without running its state machine.

import { changeIn } from "../conf-entries.ts";
import { isEntries } from "../log.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { EntryType, NONE, type NodeId } from "../types.ts";
import { ChunkReader, chunksOf } from "./chunk-reader.ts";
import { decodeEntry, decodeHeader, isCommandEntry } from "./format.ts";
import type { ReplicaMember } from "./interfaces.ts";
import { ReplicatedState } from "./replicated-state.ts";

/** The membership at a storage's commit index. */
export interface StoredMembership {
  readonly members: readonly ReplicaMember[];
  readonly removed: ReadonlySet<NodeId>;
  /** The members that have run before, according to committed or uncommitted entries. */
  readonly started: ReadonlySet<NodeId>;
  /** The format of entries and snapshots that every member must support. */
  readonly format: number;
  /**
   * The random number in the cluster's first committed session, or null if it is unknown. Members with different
   * numbers have unrelated raft logs, even if their IDs, indexes and terms match.
   */
  readonly firstNonce: number | null;
}

/**
 * Returns the membership that a replica will have once it has replayed `memory`. During the replay,
 * `onMembers` also reports members that were removed later, which the transport should not contact.
 */
export async function readMembership(memory: MemoryStorage): Promise<StoredMembership> {
  const state = new ReplicatedState(
    { apply() {}, snapshot: () => new Uint8Array(), restore() {} },
    { onError() {}, onOutcome() {}, onChange() {} },
    { nodeId: NONE, snapshotIndex: () => 0 },
  );
  const snapshot = memory.snapshot();
  const { index } = snapshot.meta;
  const { commit } = memory.initialState().hardState;
  const last = memory.lastIndex();
  const entries = last > index ? memory.entries(index + 1, last + 1, Number.POSITIVE_INFINITY) : [];
  if (index > 0) {
    const reader = new ChunkReader(chunksOf(snapshot));
    try {
      Object.assign(state, decodeHeader(await reader.line()));
    } finally {
      await reader.close();
    }
  }
  const started = new Set(state.sessions.byMember.keys());
  for (const entry of isEntries(entries) ? entries : []) {
    const { type, data } = entry;
    if (type !== EntryType.Normal) {
      const change = entry.index <= commit ? changeIn(entry) : null;
      if (change !== null && "nodeId" in change) state.applyConfChange(change);
    } else if (data !== null && data.length > 0 && !isCommandEntry(data)) {
      const content = decodeEntry(data);
      if (content[0] === "session") started.add(content[1]);
      if (entry.index <= commit) state.apply([entry]);
    }
  }
  const { members, removed } = state.membership;
  const { format, firstNonce = null } = state.sessions;
  return { members, removed, started, format, firstNonce };
}
