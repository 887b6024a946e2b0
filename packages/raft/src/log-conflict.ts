// Detects logs from different clusters. Every later leader has all committed entries, so an append that
// conflicts with a committed entry is forged or comes from another cluster. If the node continued, it would
// acknowledge entries that it does not have.

import { fatal } from "./assert.ts";
import { changeIn, PAGE_SIZE_BYTES } from "./conf-entries.ts";
import { stepsOf } from "./conf-change.ts";
import { isEntries } from "./log.ts";
import type { Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { ConfChangeType, EntryType, type Entry, type NodeId } from "./types.ts";

const HINT = "a joining member must start with empty storage, no `bootstrap` and an unused ID";

/** A committed entry that differs from the leader's entry at the same index. */
interface CommittedConflict {
  readonly index: number;
  readonly ownTerm: number;
  readonly term: number;
}

/** Returns the first committed entry that conflicts with an append, or null. */
function findCommittedConflict({ log }: Raft, message: Message): CommittedConflict | null {
  const { index, logTerm, entries } = message;
  if (index > 0 && index <= log.committed) {
    const ownTerm = log.term(index);
    if (typeof ownTerm === "number" && ownTerm !== logTerm) return { index, ownTerm, term: logTerm };
  }
  for (const entry of entries) {
    if (entry.index > log.committed) return null;
    const ownTerm = log.term(entry.index);
    if (typeof ownTerm === "number" && (ownTerm !== entry.term || isOtherChange(log, entry))) {
      return { index: entry.index, ownTerm, term: entry.term };
    }
  }
  return null;
}

/**
 * Returns whether an append conflicts with a committed entry and must be ignored because its sender may be a
 * removed member. A cluster restarted with `--force-new-cluster` must keep running while its old members are
 * still alive.
 *
 * @throws {RaftError} E_FATAL for a conflict with any other sender: this node's log belongs to another cluster.
 */
export function conflictsWithCommitted(raft: Raft, message: Message): boolean {
  const conflict = findCommittedConflict(raft, message);
  if (conflict === null) return false;
  const { from } = message;
  if (raft.tracker.get(from) === undefined && !wasNeverMember(raft, from)) return true;
  const { index, ownTerm, term } = conflict;
  const terms = ownTerm === term ? `both have term ${term}` : `local term ${ownTerm}, leader's term ${term}`;
  throw fatal(
    `entry ${index} conflicts with a committed entry: ${terms} (leader ${from}). ` +
      `This member's log may belong to another cluster: ${HINT}. ` +
      "If the other members were restored from older backups, this member has writes that they lack",
    { details: { index, ownTerm, term, from } },
  );
}

/**
 * Returns whether the log found at startup is now known to belong to the leader's cluster, after accepting an
 * append through index `last`. Matching terms prove little, because all young clusters have similar terms.
 * But a log that reaches the leader's election must also contain the change that added the leader.
 *
 * @throws {RaftError} E_FATAL if the log shows that the leader was never a member.
 */
export function verifyLogOrigin(raft: Raft, { from, term, index }: Message, last: number): boolean {
  // If the leader sent the log from its beginning, all of it is the leader's.
  if (index === 0 || raft.tracker.get(from) !== undefined) return true;
  if (raft.log.term(last) !== term) return false;
  assertLeaderWasMember(raft, from);
  return true;
}

/**
 * Asserts that `leader` is or was a member. Call this only if the log must contain its addition: either the
 * log reaches that leader's election, or this node was elected later.
 *
 * @throws {RaftError} E_FATAL if the leader belongs to another cluster.
 */
export function assertLeaderWasMember(raft: Raft, leader: NodeId): void {
  if (raft.tracker.get(leader) !== undefined || !wasNeverMember(raft, leader)) return;
  throw fatal(`leader ${leader} was never a member of the cluster that wrote this member's log: ${HINT}`, {
    details: { from: leader },
  });
}

/** Returns true if the log still starts with the bootstrap entries and no entry adds `id`. */
export function wasNeverMember({ log }: Raft, id: NodeId): boolean {
  if (log.firstIndex !== 1) return false;
  const start = log.entries(1, 0);
  if (!isEntries(start) || start[0]?.type !== EntryType.ConfChange) return false;
  for (let next = 1; next <= log.lastIndex;) {
    const page = log.entries(next, PAGE_SIZE_BYTES);
    if (!isEntries(page) || page.some((entry) => addsMember(entry, id))) return false;
    next += page.length;
  }
  return true;
}

/** Returns whether an entry is a configuration change that names `id` and does not remove it. */
export function addsMember(entry: Entry, id: NodeId): boolean {
  const change = entry.type === EntryType.Normal ? null : changeIn(entry);
  return (
    change !== null &&
    stepsOf(change).some(({ type, nodeId }) => nodeId === id && type !== ConfChangeType.RemoveNode)
  );
}

/**
 * Returns whether a configuration entry differs from ours despite equal index and term, as happens with
 * different bootstrap lists.
 */
function isOtherChange(log: Raft["log"], entry: Entry): boolean {
  if (entry.type === EntryType.Normal) return false;
  const own = log.slice(entry.index, entry.index + 1, 0);
  if (!isEntries(own)) return false;
  const [data, ownData] = [entry.data ?? [], own[0]?.data ?? []];
  return data.length !== ownData.length || data.some((byte, i) => byte !== ownData[i]);
}
