// Describes the requests in raft entries without applying them.

import { EntryType, RaftError, type Entry } from "@kv/raft";
import { isAccountPath } from "./auth-paths.ts";
import type { RequestSummary } from "./entry-kind.ts";
import { isV2Request, kindOf, kindOfEntry, type Proposal } from "./kinds.ts";
import { VERSION_PATH, type Request } from "./v2/request.ts";

/** Describes a request of any feature level. Returns null for an empty, membership, v3 or corrupt entry. */
export function summarizeRequest(entry: Entry): RequestSummary | null {
  const request = requestIn(entry);
  return request === null ? null : kindOf(request).describe(request);
}

/** Returns the v2 request in an entry, or null if it has none. */
export function v2RequestIn(entry: Entry): Request | null {
  const request = requestIn(entry);
  return request !== null && isV2Request(request) ? request : null;
}

/** Whether the bytes of an entry contain `path`. This is much cheaper than decoding the entry. */
export function mentionsPath({ data }: Entry, path: string): boolean {
  return data !== null && Buffer.from(data.buffer, data.byteOffset, data.length).includes(path);
}

/** The cluster version that an entry sets, or null. */
export function clusterVersionIn(entry: Entry): string | null {
  const request = mentionsPath(entry, VERSION_PATH) ? v2RequestIn(entry) : null;
  return request?.method === "PUT" && request.path === VERSION_PATH ? request.val : null;
}

/** Whether a normal entry must be in a member's own WAL before that member applies it. */
export function needsSave({ data }: Entry): boolean {
  try {
    return data !== null && data.length > 0 && !kindOfEntry(data).mayApplyAhead(data);
  } catch (error) {
    if (error instanceof RaftError) return true; // the applier decides what a malformed entry does
    throw error;
  }
}

/** Whether an entry can change a user, a role, the enabled flag or the token key. */
export function changesAccounts(entry: Entry): boolean {
  const summary = needsSave(entry) ? summarizeRequest(entry) : null;
  if (summary === null) return false;
  return "path" in summary
    ? isAccountPath(summary.path)
    : summary.operations.some(({ target }) => isAccountPath(target));
}

function requestIn({ type, data }: Entry): Proposal | null {
  if (type !== EntryType.Normal || data === null || data.length === 0) return null;
  try {
    return kindOfEntry(data).decode(data);
  } catch (error) {
    if (error instanceof RaftError) return null; // includes out-of-range integers, unlike `decodeEntry`
    throw error;
  }
}
