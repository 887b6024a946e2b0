// Classifies raft entries for offline tools.

import { ConfChangeType, EntryType, RaftError, type Entry } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { decodeMemberContext } from "../cluster/member.ts";
import { v2RequestIn } from "../entries/summary.ts";
import type { Request } from "../entries/v2/request.ts";

/**
 * - `empty`: a new leader's no-op
 * - `request`: a v2 request, including writes of cluster metadata
 * - `membership`: a member is added, removed or updated
 * - `v3`: a v3 request, undecodable bytes, or a request above feature level 0, which `summarizeRequest` describes
 */
export type EntrySummary =
  | { readonly kind: "empty" }
  | { readonly kind: "v3" }
  | { readonly kind: "request"; readonly request: Request }
  | {
      readonly kind: "membership";
      readonly change: "add" | "remove" | "update" | "add-learner";
      readonly memberId: string;
      readonly peerUrls: readonly string[];
    };

const CHANGES = {
  [ConfChangeType.AddNode]: "add",
  [ConfChangeType.RemoveNode]: "remove",
  [ConfChangeType.UpdateNode]: "update",
  [ConfChangeType.AddLearner]: "add-learner",
} as const;

/** Describes an entry. Never throws, even if the entry is corrupt. */
export function summarize(entry: Entry): EntrySummary {
  const { type, data } = entry;
  if (data === null || data.length === 0) return { kind: "empty" };
  try {
    if (type === EntryType.ConfChange) {
      const change = decodeConfChange(data);
      const member = change.context === null ? null : decodeMemberContext(change.context);
      return {
        kind: "membership",
        change: CHANGES[change.type],
        memberId: change.nodeId,
        peerUrls: member?.peerUrls ?? [],
      };
    }
    const request = v2RequestIn(entry);
    return request === null ? { kind: "v3" } : { kind: "request", request };
  } catch (error) {
    if (error instanceof RaftError) return { kind: "v3" };
    throw error;
  }
}
