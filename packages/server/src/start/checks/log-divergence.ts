// Detects log divergence by comparing hashes of sampled committed entries with peers (GET /kv/past).
//
// Member and cluster IDs derive from peer URLs, so a data directory from an earlier cluster on the same
// addresses passes the ID checks. Raft compares only (index, term), which soon match by coincidence. Payloads
// cannot, because each starts with a unique request ID. Conf changes are skipped: each member writes the first
// ones itself, with the names that it was given for its peers.

import { createHash } from "node:crypto";
import { EntryType, MessageType, type MemoryStorage, type Message, type NodeId } from "@kv/raft";
import { z } from "zod";
import { parseJsonObject } from "../../cluster/member.ts";
import { ClusterDataError } from "../../errors/fatal-errors.ts";
import type { Member } from "../../api/server-api.ts";
import { pollPeers, probePeers, type ProbeContext } from "../../cluster/probe-peers.ts";
import type { LogDigest } from "../../cluster/peer-reports.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/logger.ts";
import { waitLogger } from "../waiting.ts";
import { MessageGate } from "./message-gate.ts";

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
  readonly clock: Clock;
  readonly logger: Logger;
  /** Only a member that started with data can have another cluster's raft log. */
  readonly isRestart: boolean;
  readonly digest: () => LogDigest;
  /** The current leader, or `NONE`. */
  readonly leader: () => NodeId;
  readonly members: () => readonly Member[];
  /** Passes a vote that was held to raft. */
  readonly deliver: (message: Message) => void;
  /** Receives the error with which this member must stop. */
  readonly onFatal: (error: unknown) => void;
}

/** A peer, and the first index at which its raft log differs from this member's. */
export interface Comparison {
  readonly id: NodeId;
  readonly difference: number | null;
}

/**
 * Stops this member if its raft log differs from most of its peers'. Until that is decided, a restarted member does
 * not count the votes of the peers that differ: if it were elected, they would exit instead.
 */
export class DivergenceCheck {
  readonly #context: DivergenceContext;
  readonly #warn: ReturnType<typeof waitLogger>;
  readonly #votes: MessageGate;
  /** The result of the last comparison with each peer. */
  readonly #differs = new Map<NodeId, boolean>();
  #runCount = 0;

  constructor(context: DivergenceContext) {
    this.#context = context;
    this.#warn = waitLogger(context);
    this.#votes = new MessageGate({
      check: (sender) => this.#checkVoter(sender),
      deliver: context.deliver,
      onError: context.onFatal,
    });
  }

  /** Compares with all peers, and repeats that while any differs. Retries briefly if no peer responds. */
  async run(): Promise<void> {
    const context = this.#context;
    const run = ++this.#runCount;
    do {
      const comparisons = (await pollPeers(context, POLL, () => this.#compare(context.members()))) ?? [];
      const conflict = findConflict(comparisons, context.leader());
      if (conflict !== null) {
        const fields = { code: "log-divergence", peer: conflict.id, raftIndex: conflict.difference };
        const message = "a committed entry differs between this member and its peers";
        return context.onFatal(new ClusterDataError(message, fields));
      }
      const differing = comparisons.filter(({ difference }) => difference !== null);
      if (differing.length === 0) return;
      for (const { id: peer, difference: raftIndex } of differing)
        this.#warn("a peer has a different committed entry", { code: "peer-log-differs", peer, raftIndex });
      await new Promise<void>((resolve) => void context.clock.after(POLL.intervalMs, resolve));
    } while (run === this.#runCount); // a later run takes over
  }

  /** Returns false if raft may receive the message now. Otherwise it is delivered later or dropped. Hot path. */
  holds(message: Message): boolean {
    const { type, reject, from } = message;
    if (type !== MessageType.VoteResp && type !== MessageType.PreVoteResp) return false;
    if (reject || !this.#context.isRestart || this.#differs.get(from) === false) return false;
    return this.#votes.holds(message);
  }

  async #checkVoter(voter: NodeId): Promise<boolean> {
    await this.#compare(this.#context.members().filter(({ id }) => id === voter));
    // etcd has no digest, and raft also works with a peer that this member cannot dial.
    if (!this.#differs.has(voter)) this.#differs.set(voter, false);
    return this.#differs.get(voter) === false && !this.#context.isCancelled();
  }

  /** Null if no peer sends a digest. Another cluster, which may have taken over a peer's URL, does not count. */
  async #compare(members: readonly Member[]): Promise<readonly Comparison[] | null> {
    const { id: ownId, config, clusterId, digest: ownDigest } = this.#context;
    const others = members.filter(({ id }) => id !== ownId);
    const probes = await probePeers(others, "digest", { ...config, clusterId });
    const comparisons = probes.flatMap(({ peer: { id }, digest = null }) => {
      if (digest === null || id === undefined) return [];
      const parsed = digestSchema.safeParse(parseJsonObject(digest)).data ?? {}; // a later release may differ
      return [{ id, difference: firstDifference(ownDigest(), parsed) }];
    });
    for (const { id, difference } of comparisons) this.#differs.set(id, difference !== null);
    return comparisons.length > 0 ? comparisons : null;
  }
}

/** Returns a differing peer if those outnumber the members that agree, or if the leader breaks the tie. */
export function findConflict(comparisons: readonly Comparison[], leader: NodeId): Comparison | null {
  const differing = comparisons.filter(({ difference }) => difference !== null);
  const agreeingCount = 1 + comparisons.length - differing.length;
  if (differing.length < agreeingCount) return null;
  return differing.find(({ id }) => differing.length > agreeingCount || id === leader) ?? null;
}
