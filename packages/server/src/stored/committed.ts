// Decides, without a running raft node, which entries at the end of a WAL are committed. A member records its commit
// index only with a later write, so the last entries can be committed although the WAL does not say so.
//
// Both generators read `state` between entries, so apply each entry to it before taking the next.

import { EntryType, type Entry } from "@kv/raft";
import type { LogScan } from "@kv/wal";
import type { StoredState } from "./stored-state.ts";

/** Yields the entries of `log.open` that are certainly committed. Without `state`, only the commit index counts. */
export function* committedEntries(log: LogScan, state: StoredState | null): Generator<Entry, void, void> {
  // Before a gap, etcd 3 may record a commit index that does not refer to these entries.
  if (log.error !== null && log.hasPadding) return;
  for (const entry of log.open) {
    // Every entry of a sole voter is committed. This counts members, because a backup does not say which ones vote.
    const isAlone = state?.members.length === 1 && state.members[0]?.id === log.metadata?.nodeId;
    if (entry.index > log.hardState.commit && !(isAlone && log.error === null)) return;
    yield entry;
  }
}

/** Yields the entries of `log.open` that a member would apply if it started on these files. */
export function* entriesAppliedAtStart(log: LogScan, state: StoredState): Generator<Entry, void, void> {
  const self = log.metadata?.nodeId;
  let isFounding = state.index === 0;
  let hasOpenChange = false;
  for (const entry of log.open) {
    const isCommitted = entry.index <= log.hardState.commit;
    // The initial membership entries are committed by definition.
    isFounding &&= entry.type === EntryType.ConfChange;
    // A single voter commits its whole log on the next start.
    const isAlone = state.voters.length === 1 && state.voters[0] === self;
    // A backup always starts a new cluster, which keeps possibly acknowledged writes up to the first
    // uncommitted membership change.
    hasOpenChange ||= !isCommitted && entry.type === EntryType.ConfChange;
    const isBackup = !hasOpenChange && self !== undefined && !state.hasKnown(self);
    if (isFounding || isAlone || isBackup || isCommitted) yield entry;
  }
}
