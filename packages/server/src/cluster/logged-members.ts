// The members according to the whole raft log. After a restart, the entry that shows that a member has run may
// be neither applied nor known to be committed.

import type { MemoryStorage } from "@kv/raft";
import type { Member } from "../server-api.ts";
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
  if (appliedIndex + 1 < log.firstIndex()) return null;
  const entries = log.entries(appliedIndex + 1, log.lastIndex() + 1, Number.POSITIVE_INFINITY);
  if (typeof entries !== "object" || !("length" in entries)) return null;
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
