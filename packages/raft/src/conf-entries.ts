// Reads configuration changes from the log. An entry's effect depends only on its bytes and the preceding
// configuration, so members with the same log agree on the voters.

import { decodeConfChange, decodeConfChangeV2 } from "./codec/index.ts";
import { changeConfiguration } from "./conf-change.ts";
import { isEntries, isSnapshot, type RaftLog } from "./log.ts";
import type { Storage } from "./storage.ts";
import { EntryType, type ConfChange, type ConfChangeV2, type ConfState, type Entry } from "./types.ts";

/** The maximum size of the entries read at a time while scanning the log. */
export const PAGE_SIZE_BYTES: number = 1024 * 1024;
const NO_BYTES = new Uint8Array(0);

/** Decodes a configuration entry. Returns null if it is malformed, which must not fail the node. */
export function changeIn(entry: Entry): ConfChange | ConfChangeV2 | null {
  const data = entry.data ?? NO_BYTES;
  try {
    return entry.type === EntryType.ConfChange ? decodeConfChange(data) : decodeConfChangeV2(data);
  } catch {
    return null;
  }
}

/**
 * Returns the configuration at index `applied`, by replaying changes on top of the snapshot's configuration.
 * Returns null if storage lacks the necessary entries or snapshot.
 */
export function configurationAt(storage: Storage, applied: number): ConfState | null {
  let { confState } = storage.initialState();
  if (applied === 0) return confState;
  const snapshot = storage.snapshot();
  const hasSnapshot = isSnapshot(snapshot);
  for (let next = hasSnapshot ? snapshot.meta.index + 1 : storage.firstIndex(); next <= applied;) {
    const page = storage.entries(next, applied + 1, PAGE_SIZE_BYTES);
    if (!isEntries(page)) return null;
    for (const entry of page) {
      if (entry.type === EntryType.Normal) continue;
      // Without the snapshot's index, we cannot tell whether its configuration includes this change.
      if (!hasSnapshot) return null;
      confState = configurationAfter(confState, entry);
    }
    next += page.length;
  }
  return confState;
}

/**
 * Returns the commit index that the log's configuration changes imply. A leader proposes a change only after
 * the previous one is committed, so every change but the last is committed. This does not hold for bootstrap
 * entries, which were never proposed.
 */
export function impliedCommitIndex(log: RaftLog): number {
  let committed = log.committed;
  if (committed === 0) return committed;
  let lastChange = committed;
  for (let next = committed + 1; next <= log.lastIndex;) {
    const page = log.entries(next, PAGE_SIZE_BYTES);
    if (!isEntries(page)) return committed;
    for (const { type, index } of page) {
      if (type === EntryType.Normal) continue;
      committed = lastChange;
      lastChange = index;
    }
    next += page.length;
  }
  return committed;
}

function configurationAfter(config: ConfState, entry: Entry): ConfState {
  const change = changeIn(entry);
  if (change === null) return config;
  const result = changeConfiguration(config, change);
  return "error" in result ? config : result.confState;
}
