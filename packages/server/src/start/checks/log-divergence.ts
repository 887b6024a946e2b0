// Detects log divergence by comparing hashes of sampled committed entries with peers (GET /kv/past).
//
// Member and cluster IDs derive from peer URLs, so a data directory from an earlier cluster on the same
// addresses passes the ID checks. Raft compares only (index, term), which soon match by coincidence. Payloads
// cannot, because each starts with a unique request ID. Conf changes are skipped: each member writes the first
// ones itself, with the names that it was given for its peers.

import { createHash } from "node:crypto";
import { EntryType, type MemoryStorage, type NodeId } from "@kv/raft";
import { z } from "zod";
import { parseJsonObject } from "../../cluster/member.ts";
import { ClusterDataError } from "../../errors/fatal-errors.ts";
import type { Member } from "../../api/server-api.ts";
import { pollPeers, probePeers, type ProbeContext } from "../../cluster/probe-peers.ts";
import type { LogDigest } from "../../cluster/peer-reports.ts";

/**
 * The log's first entries are all sampled, because a new or restored cluster has no others; after that, one per
 * interval. A restored log can start at any index.
 */
const DENSE_SAMPLE_COUNT = 64;
const SAMPLE_INTERVAL = 512;
const HASH_LENGTH = 16;
/** A request starts with its ID; the rest can be megabytes. */
const HEAD_BYTES = 256;
const POLL = { attempts: 12, intervalMs: 250 };

const digestSchema: z.ZodType<LogDigest> = z.record(z.string(), z.string());

/**
 * Samples the committed requests that are still in memory. Uses the storage's commit index: raft's can be
 * higher while the storage still holds an old leader's entries, until the new leader's are saved.
 */
export function digestLog(log: MemoryStorage): LogDigest {
  const digest: Record<string, string> = {};
  const last = Math.min(log.initialState().hardState.commit, log.lastIndex());
  let index = log.firstIndex();
  const denseEnd = index + DENSE_SAMPLE_COUNT - 1;
  while (index <= last) {
    const entries = log.entries(index, index + 1, Number.POSITIVE_INFINITY);
    const entry = typeof entries === "object" && "length" in entries ? entries[0] : undefined;
    if (entry?.type === EntryType.Normal) {
      const hash = createHash("sha256").update(entry.data?.subarray(0, HEAD_BYTES) ?? "");
      digest[index] = `${entry.term}:${hash.digest("hex").slice(0, HASH_LENGTH)}`;
    }
    index = index < denseEnd ? index + 1 : (Math.floor(index / SAMPLE_INTERVAL) + 1) * SAMPLE_INTERVAL;
  }
  return digest;
}

/** The lowest index that both digests contain with different values, or null. */
export function firstDifference(own: LogDigest, other: LogDigest): number | null {
  const indexes = Object.keys(own).map(Number);
  return (
    indexes.toSorted((a, b) => a - b).find((index) => (other[index] ?? own[index]) !== own[index]) ?? null
  );
}

export interface DivergenceContext extends ProbeContext {
  readonly digest: () => LogDigest;
  /** The current leader, or `NONE`. */
  readonly leader: () => NodeId;
  readonly members: () => readonly Member[];
}

/** A peer, and the first index at which its raft log differs from this member's. */
export interface Comparison {
  readonly id: NodeId | undefined;
  readonly difference: number | null;
}

/** Returns the error with which this member must stop, or null. Retries briefly if no peer responds. */
export async function checkDivergence(context: DivergenceContext): Promise<ClusterDataError | null> {
  const comparisons = await pollPeers(context, POLL, () => compareWithPeers(context));
  const conflict = findConflict(comparisons ?? [], context.leader());
  if (conflict === null) return null;
  const fields = { code: "log-divergence", peer: conflict.id ?? null, raftIndex: conflict.difference };
  return new ClusterDataError("a committed entry differs between this member and its peers", fields);
}

/** Returns a differing peer if those outnumber the members that agree, or if the leader breaks the tie. */
export function findConflict(comparisons: readonly Comparison[], leader: NodeId): Comparison | null {
  const differing = comparisons.filter(({ difference }) => difference !== null);
  const agreeingCount = 1 + comparisons.length - differing.length;
  if (differing.length < agreeingCount) return null;
  return differing.find(({ id }) => differing.length > agreeingCount || id === leader) ?? null;
}

/** Null if no peer sends a digest. Another cluster, which may have taken over a peer's URL, does not count. */
async function compareWithPeers(context: DivergenceContext): Promise<readonly Comparison[] | null> {
  const others = context.members().filter(({ id }) => id !== context.id);
  const probes = await probePeers(others, "digest", { ...context.config, clusterId: context.clusterId });
  const comparisons = probes.flatMap(({ peer, digest = null }) => {
    if (digest === null) return [];
    const parsed = digestSchema.safeParse(parseJsonObject(digest)).data ?? {}; // a later release may differ
    return [{ id: peer.id, difference: firstDifference(context.digest(), parsed) }];
  });
  return comparisons.length > 0 ? comparisons : null;
}
