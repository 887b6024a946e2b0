// Logs that cannot both be right. What is committed is in the log of every later leader, so an entry that
// differs there was committed in another cluster, or the message is forged. To go on would mean to answer
// for entries that this node does not have.

import { fatal } from "./assert.ts";
import { changeIn } from "./conf-entries.ts";
import { stepsOf } from "./conf-change.ts";
import type { RaftError } from "./errors.ts";
import { isEntries } from "./log.ts";
import type { Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { ConfChangeType, EntryType, type Entry, type NodeId } from "./types.ts";

const PAGE_SIZE_BYTES = 1024 * 1024;
const ADVICE =
  "a member that joins a cluster starts with empty storage, without `bootstrap`, under an id that was never used";

/** An entry of which the leader has another one than this node has committed. */
interface Contradiction {
  readonly index: number;
  readonly ownTerm: number;
  readonly term: number;
}

/** Finds a committed entry that an append contradicts, or null. */
export function findContradiction({ log }: Raft, message: Message): Contradiction | null {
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
 * What follows from a contradiction: an error that is fatal, or null if the message is to be ignored, because its
 * sender may have belonged to the cluster and left it. A cluster that was forced to begin anew goes on while old members live.
 */
export function judgeContradiction(
  raft: Raft,
  { from }: Message,
  { index, ownTerm, term }: Contradiction,
): RaftError | null {
  if (raft.tracker.get(from) === undefined && !isStranger(raft, from)) return null;
  const terms =
    ownTerm === term ? `both are of term ${term}` : `it is of term ${ownTerm} here and of term ${term} there`;
  return fatal(
    `entry ${index} conflicts with a committed entry: ${terms}, at leader ${from}. ` +
      `The log of this member is that of another cluster: ${ADVICE}. ` +
      "Or the others were set back to older copies of their disks: then this one has writes that they lack",
    { details: { index, ownTerm, term, from } },
  );
}

/**
 * Whether it is settled that the log which this node has started with is the leader's, when an append through `last`
 * was accepted. The terms of young clusters are alike, so they prove little; but a log that reaches to the election of
 * a leader also says how that one became a member.
 *
 * @throws {RaftError} E_FATAL if it says that the leader never was one.
 */
export function settleOrigin(raft: Raft, { from, term, index }: Message, last: number): boolean {
  // Everything is the leader's if it was sent from the beginning.
  if (index === 0 || raft.tracker.get(from) !== undefined) return true;
  if (raft.log.term(last) !== term) return false;
  refuseStranger(raft, from);
  return true;
}

/**
 * To be asked when this log must tell of `leader`: it reaches to that one's election, or this node was elected later.
 *
 * @throws {RaftError} E_FATAL if the leader is none of this cluster.
 */
export function refuseStranger(raft: Raft, leader: NodeId): void {
  if (raft.tracker.get(leader) !== undefined || !isStranger(raft, leader)) return;
  throw fatal(
    `leader ${leader} was never a member of the cluster that this member's log tells of: ${ADVICE}`,
    { details: { from: leader } },
  );
}

/** Whether the log begins with the first members, and `id` never was one by it. */
export function isStranger({ log }: Raft, id: NodeId): boolean {
  if (log.firstIndex !== 1) return false;
  const start = log.entries(1, 0);
  if (!isEntries(start) || start[0]?.type !== EntryType.ConfChange) return false;
  for (let next = 1; next <= log.lastIndex;) {
    const page = log.entries(next, PAGE_SIZE_BYTES);
    if (!isEntries(page) || page.some((entry) => adds(entry, id))) return false;
    next += page.length;
  }
  return true;
}

function adds(entry: Entry, id: NodeId): boolean {
  const change = entry.type === EntryType.Normal ? null : changeIn(entry);
  return (
    change !== null &&
    stepsOf(change).some(({ type, nodeId }) => nodeId === id && type !== ConfChangeType.RemoveNode)
  );
}

/** Whether two entries of the same index and term make different members: those of two bootstrap lists. */
function isOtherChange(log: Raft["log"], entry: Entry): boolean {
  if (entry.type === EntryType.Normal) return false;
  const own = log.slice(entry.index, entry.index + 1, 0);
  if (!isEntries(own)) return false;
  const [data, ownData] = [entry.data ?? [], own[0]?.data ?? []];
  return data.length !== ownData.length || data.some((byte, i) => byte !== ownData[i]);
}
