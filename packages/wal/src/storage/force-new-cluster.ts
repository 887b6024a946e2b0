// Recovers from permanent quorum loss by turning one surviving member into a single-member cluster. Raft
// cannot do this automatically, because it cannot distinguish lost members from partitioned ones.
//
//   1 … last | remove b | remove c        all of these entries become committed

import { ConfChangeType, ConfChangeTransition, EntryType, NONE, RaftError, RawNode } from "@kv/raft";
import type { ConfChange, ConfState, Entry, MemoryStorage, NodeId } from "@kv/raft";
import { decodeConfChange, encodeConfChange, encodeConfChangeV2 } from "@kv/raft/codec";
import { assert } from "../assert.ts";
import type { OpenedStorage } from "./open-storage.ts";

/**
 * Makes the owner of `storage` the only member of its cluster. Call it before passing the storage to
 * `runNode`. Every entry in the local log becomes committed, and entries that only the lost members had are
 * gone.
 *
 * The other members must be stopped and must never return, or the result is split brain. Choose the survivor
 * whose last entry has the highest term and then the highest index.
 *
 * The state machine receives the membership changes at the next start and must accept them, or no leader can
 * be elected. Check `appliedConfState` to confirm.
 *
 * @param options `context` is the context of the change that adds this node, as in `addMember`. A backup has
 *   a new ID, so it needs one if the state machine requires an address. `applied` is the applied index of a
 *   state machine with its own storage. If that were ahead of a truncated or restored log, the state machine
 *   would skip the changes.
 * @throws {WalError} `E_ASSERT`, before any write, if `applied` is ahead of the log; `E_FAILED`.
 */
export async function forceNewCluster(
  { stable, memory, metadata }: OpenedStorage,
  options: { readonly context?: Uint8Array; readonly applied?: number } = {},
): Promise<void> {
  const { hardState } = memory.initialState();
  const lastIndex = memory.lastIndex();
  assert(
    (options.applied ?? 0) <= lastIndex,
    `the state machine is not ahead of the log, which ends at ${lastIndex}; clear it so that it is rebuilt`,
  );
  const own = metadata.nodeId;
  const { confState } = new RawNode({ id: own, storage: memory, applied: lastIndex, random: () => 0 });
  // Entries need a term of at least 1, and the last entry's term may exceed the hard state's.
  const lastTerm = memory.term(lastIndex);
  const term = Math.max(1, hardState.term, typeof lastTerm === "number" ? lastTerm : 0);
  const changes = changesToSole({ own, context: options.context ?? null }, confState, removalsIn(memory));
  const entries = changes.map((entry, i): Entry => ({
    ...entry,
    term,
    index: lastIndex + 1 + i,
  }));
  const next = { ...hardState, term, commit: lastIndex + entries.length };
  await stable.save({ hardState: next, entries, snapshot: null, mustSync: true });
  memory.setHardState(next);
  memory.append(entries);
}

/**
 * Returns the members that the log removes. Raft considers them gone, but the state machine may have rejected
 * the removal.
 */
function removalsIn(memory: MemoryStorage): readonly NodeId[] {
  const [from, to] = [memory.firstIndex(), memory.lastIndex() + 1];
  const entries = from < to ? memory.entries(from, to, Number.POSITIVE_INFINITY) : [];
  assert("length" in entries, "a storage has its own entries");
  return entries.flatMap((entry) => {
    const asked = entry.type === EntryType.ConfChange ? changeIn(entry) : null;
    return asked?.type === ConfChangeType.RemoveNode && asked.nodeId !== NONE ? [asked.nodeId] : [];
  });
}

/** Decodes a ConfChange. Returns null for malformed data, which raft also skips. */
function changeIn({ data }: Entry): ConfChange | null {
  try {
    return decodeConfChange(data ?? new Uint8Array());
  } catch (error) {
    if (error instanceof RaftError) return null;
    throw error;
  }
}

/**
 * Returns the changes that leave only `own`. They exit any joint configuration first and always keep one
 * voter.
 */
function changesToSole(
  { own, context }: { readonly own: NodeId; readonly context: Uint8Array | null },
  confState: ConfState,
  perhapsLeft: readonly NodeId[],
): Pick<Entry, "type" | "data">[] {
  const { voters, votersOutgoing, learners, learnersNext } = confState;
  const leave = { transition: ConfChangeTransition.Auto, changes: [], context: null };
  const others = new Set([...voters, ...votersOutgoing, ...learners, ...learnersNext, ...perhapsLeft]);
  others.delete(own);
  return [
    ...(votersOutgoing.length > 0 ? [{ type: EntryType.ConfChangeV2, data: encodeConfChangeV2(leave) }] : []),
    ...(voters.includes(own) && context === null ? [] : [change(ConfChangeType.AddNode, own, context)]),
    ...[...others].map((id) => change(ConfChangeType.RemoveNode, id)),
  ];
}

function change(
  type: ConfChangeType,
  nodeId: NodeId,
  context: Uint8Array | null = null,
): Pick<Entry, "type" | "data"> {
  return { type: EntryType.ConfChange, data: encodeConfChange({ id: "0", type, nodeId, context }) };
}
