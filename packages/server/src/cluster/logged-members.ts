// The members according to the whole raft log. After a restart, the entry that shows that a member has run may
// be neither applied nor known to be committed.

import { EntryType, type Entry, type MemoryStorage } from "@kv/raft";
import type { Member } from "../api/server-api.ts";
import { mentionsPath, v2RequestIn } from "../entries/summary.ts";
import { attributesPath, MEMBERS } from "./cluster.ts";
import { ConfChangeFold } from "./conf-change-fold.ts";
import { parseAttributes } from "./member.ts";

/**
 * Adds the members and attributes in the entries after `appliedIndex` to `applied`. Returns null while a snapshot
 * is being restored.
 */
export function loggedMembers(
  applied: readonly Member[],
  appliedIndex: number,
  log: MemoryStorage,
): readonly Member[] | null {
  if (appliedIndex >= log.lastIndex()) return applied;
  const entries = entriesAfter(appliedIndex, log);
  if (entries === null) return null;
  const added = new ConfChangeFold().applyEntries(entries).members.values();
  const members = new Map([...added, ...applied].map((member) => [attributesPath(member.id), member]));
  for (const entry of entries) {
    const request = mentionsPath(entry, MEMBERS) ? v2RequestIn(entry) : null;
    if (request === null) continue;
    const { path, val } = request;
    const member = members.get(path);
    if (member !== undefined) members.set(path, { ...member, ...parseAttributes(val) });
  }
  return [...members.values()];
}

/** Whether an entry after `appliedIndex`, or a snapshot that is being restored, may change the membership. */
export function hasUnappliedConfChange(appliedIndex: number, log: MemoryStorage): boolean {
  if (appliedIndex >= log.lastIndex()) return false;
  return entriesAfter(appliedIndex, log)?.some(({ type }) => type !== EntryType.Normal) ?? true;
}

/** Returns the entries after `index`, which must be below the last index, or null if they are compacted. */
export function entriesAfter(index: number, log: MemoryStorage): readonly Entry[] | null {
  if (index + 1 < log.firstIndex()) return null;
  const entries = log.entries(index + 1, log.lastIndex() + 1, Number.POSITIVE_INFINITY);
  return typeof entries === "object" && "length" in entries ? entries : null;
}
