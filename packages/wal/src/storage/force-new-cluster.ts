// The way out when most members are lost for good: one that is left goes on alone. Raft cannot do that by itself,
// because it cannot tell members that are lost from members that it does not hear.
//
//   1 … last | remove b | remove c        all of these count as committed

import { ConfChangeType, ConfChangeTransition, EntryType, NONE, RaftError, RawNode } from "@kv/raft";
import type { ConfChange, ConfState, Entry, MemoryStorage, NodeId } from "@kv/raft";
import { decodeConfChange, encodeConfChange, encodeConfChangeV2 } from "@kv/raft/codec";
import { assert } from "../assert.ts";
import type { OpenedStorage } from "./open-storage.ts";

/**
 * Makes the node of `storage` the only member of its cluster, before it is given to `runNode`. Everything in its log
 * counts from here on, also what the lost members may not have agreed on; what only they had is gone.
 *
 * Never while another member still runs, or comes back: there would be two clusters that both answer. Choose the member whose
 * `memory` has the last entry of the highest term, and among those the highest index.
 *
 * The state machine is asked about these changes as about any others, at the next start, and has to accept them: else there
 * is no leader. Whether it has, `appliedConfState` tells.
 *
 * @param options `context` is that of the change which adds this node, as for `addMember`. A backup needs it where the machine
 *   wants an address, as its id is new. `applied` is what a machine with a disk of its own contains: ahead of a log that was cut or
 *   comes from a backup, it would take these changes for entries that it has.
 * @throws {WalError} `E_ASSERT` if it is ahead, and nothing is changed then; `E_FAILED`
 */
export async function makeSoleMember(
  { stable, memory, metadata }: OpenedStorage,
  options: { readonly context?: Uint8Array; readonly applied?: number } = {},
): Promise<void> {
  const { hardState } = memory.initialState();
  const lastIndex = memory.lastIndex();
  assert(
    (options.applied ?? 0) <= lastIndex,
    `the state machine is not ahead of the log, which ends at ${lastIndex}: empty it, and it is built anew`,
  );
  const own = metadata.nodeId;
  const { confState } = new RawNode({ id: own, storage: memory, applied: lastIndex, random: () => 0 });
  // An entry of a term needs one, and the last one may be of a later term than any vote.
  const lastTerm = memory.term(lastIndex);
  const term = Math.max(1, hardState.term, typeof lastTerm === "number" ? lastTerm : 0);
  const changes = changesToSole({ own, context: options.context ?? null }, confState, removalsIn(memory));
  const entries = changes.map((entry, i): Entry => ({
    ...entry,
    term,
    index: lastIndex + 1 + i,
  }));
  const next = { ...hardState, term, commit: lastIndex + entries.length };
  await stable.save({ hardState: next, entries, snapshot: null, mustSync: true, isLone: false });
  memory.setHardState(next);
  memory.append(entries);
}

/** Whom the log asks to remove. Raft takes them for gone, but the state machine may have refused. */
function removalsIn(memory: MemoryStorage): readonly NodeId[] {
  const [from, to] = [memory.firstIndex(), memory.lastIndex() + 1];
  const entries = from < to ? memory.entries(from, to, Number.POSITIVE_INFINITY) : [];
  assert("length" in entries, "a storage has its own entries");
  return entries.flatMap((entry) => {
    const asked = entry.type === EntryType.ConfChange ? changeIn(entry) : null;
    return asked?.type === ConfChangeType.RemoveNode && asked.nodeId !== NONE ? [asked.nodeId] : [];
  });
}

/** null: its bytes are no change, and raft passes over it. */
function changeIn({ data }: Entry): ConfChange | null {
  try {
    return decodeConfChange(data ?? new Uint8Array());
  } catch (error) {
    if (error instanceof RaftError) return null;
    throw error;
  }
}

/** In an order in which each can be applied: a joint configuration ends first, and there is always a voter. */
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
