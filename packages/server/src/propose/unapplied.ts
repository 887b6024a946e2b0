// Decodes the leader's unapplied entries, so that it can check for conflicts before it proposes an unconditional entry.

import { decodeEntry, kindOfEntry, type Proposal } from "../entries/kinds.ts";

/** A leader with more unapplied entries is overloaded, and does not spend time on decoding them. */
const UNAPPLIED_MAX = { count: 4_096, bytes: 4 * 1024 * 1024 };

/** The end of the leader's raft log. */
export interface LeaderLog {
  /** See `LeaseTickerDeps`. */
  readonly leaderTerm: () => number | null;
  /** Returns the entries that may be applied before one that is submitted now, and have not been yet. */
  readonly unapplied: () => readonly Uint8Array[];
  /** Appends an entry in the current term, or never. */
  readonly submit: (data: Uint8Array) => void;
}

/** Returns the unapplied requests whose kind needs at least a feature level, or null if there are too many entries. */
export function unappliedRequests({ unapplied }: LeaderLog, minLevel: number): Proposal[] | null {
  const entries = unapplied();
  const sizeBytes = entries.reduce((sum, data) => sum + data.length, 0);
  if (entries.length > UNAPPLIED_MAX.count || sizeBytes > UNAPPLIED_MAX.bytes) return null;
  return entries.flatMap((data) => (kindOfEntry(data).level < minLevel ? [] : (decodeEntry(data) ?? [])));
}
