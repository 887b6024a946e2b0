// Describes raft entries without applying them.

import { ConfChangeType, EntryType, RaftError, type Entry } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { VERSION_PATH } from "../cluster/cluster.ts";
import { decodeMemberContext } from "../cluster/member.ts";
import { decodeRequest } from "./v2/request-codec.ts";
import type { Request } from "./v2/request.ts";
import { decodeTxnRequest } from "./txn/txn-codec.ts";

/**
 * - `empty`: a new leader's no-op
 * - `request`: a v2 request, including writes of cluster metadata
 * - `membership`: a member is added, removed or updated
 * - `v3`: a v3 request, undecodable bytes, or a TXN entry, which {@link summarizeTxn} describes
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
export function summarize({ type, data }: Entry): EntrySummary {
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
    const request = type === EntryType.Normal ? decodeRequest(data) : null;
    return request === null ? { kind: "v3" } : { kind: "request", request };
  } catch (error) {
    if (error instanceof RaftError) return { kind: "v3" };
    throw error;
  }
}

/** The content of a TXN entry, without values. */
export interface TxnSummary {
  /** The number of conditions. */
  readonly checkCount: number;
  /** The writes and lease operations. `target` is a store path or a lease ID. */
  readonly operations: readonly { readonly op: string; readonly target: string }[];
}

/** Describes a transaction or a batch of lease operations. Returns null for any other or a corrupt entry. */
export function summarizeTxn({ type, data }: Entry): TxnSummary | null {
  try {
    const txn = type === EntryType.Normal && data !== null ? decodeTxnRequest(data) : null;
    if (txn === null) return null;
    const operations = [
      ...txn.leaseOps.map(({ op, lease }) => ({ op, target: lease })),
      ...txn.writes.map(({ op, path }) => ({ op, target: path })),
    ];
    return { checkCount: txn.checks.length, operations };
  } catch (error) {
    if (error instanceof RaftError) return null;
    throw error;
  }
}

/** Whether the bytes of an entry contain `path`. This is much cheaper than decoding the entry. */
export function mentionsPath({ data }: Entry, path: string): boolean {
  return data !== null && Buffer.from(data.buffer, data.byteOffset, data.length).includes(path);
}

/** The cluster version that an entry sets, or null. */
export function clusterVersionIn(entry: Entry): string | null {
  const summary = mentionsPath(entry, VERSION_PATH) ? summarize(entry) : null;
  if (summary?.kind !== "request") return null;
  const { method, path, val } = summary.request;
  return method === "PUT" && path === VERSION_PATH ? val : null;
}
