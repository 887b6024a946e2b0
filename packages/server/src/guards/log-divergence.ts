// Compares kvd's raft log with those of its peers (GET /kv/past), by log ID and by digest. The digest finds what the ID
// cannot: it works with a peer that has no ID, and detects members whose disks were restored from an earlier point in
// time. The policy is in divergence-guard.ts.

import type { Logger } from "@kv/http";
import type { Message, NodeId } from "@kv/raft";
import { z } from "zod";
import type { Member } from "../api/server-api.ts";
import { parseJsonObject } from "../cluster/member.ts";
import type { LogDigest } from "../cluster/peer-reports.ts";
import { probePeer, slowLinkOptions, type ProbeContext } from "../cluster/probe-peers.ts";
import type { ServerConfig } from "../config/config.ts";
import { ClusterDataError } from "../errors/fatal-errors.ts";
import type { Clock } from "../runtime/clock.ts";
import { DivergenceGuard, type Comparison } from "@kv/rafthttp/internal";
import { digestLog, firstDifference, isAnachronism, lastSyncMs, type LogEnd } from "./log-digest.ts";
import { chooseLogId, LOG_ID, LogId, type StartedLog } from "./log-id.ts";
import { waitLogger } from "../runtime/wait-logger.ts";

const LEARN_INTERVAL_MS = 1_000;

const digestSchema: z.ZodType<LogDigest> = z.record(z.string(), z.string());

export interface DivergenceContext extends ProbeContext {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: (n: number) => number;
  readonly started: StartedLog;
  readonly members: () => readonly Member[];
  readonly learners: () => readonly NodeId[];
  readonly isEtcd: (peer: NodeId) => boolean;
  /** Whether this member is ready, and has recently applied an entry. */
  readonly isHealthy: () => boolean;
  /** Passes a message that was held to raft. */
  readonly deliver: (message: Message) => void;
  /** Receives the error with which this member must stop. */
  readonly onFatal: (error: unknown) => void;
}

interface LogComparison extends Comparison {
  /** The peer's `LogId.report`. */
  readonly logId: string;
  readonly fields: Readonly<Record<string, string | number>>;
}

/** Stops this member if it has another raft log than its cluster. */
export class DivergenceCheck {
  readonly logId: LogId;
  readonly guard: DivergenceGuard<LogComparison>;
  readonly #context: DivergenceContext;
  #learnAtMs = 0;

  constructor(context: DivergenceContext) {
    const warn = waitLogger(context);
    this.#context = context;
    this.logId = new LogId(context.started);
    this.guard = new DivergenceGuard({
      id: context.id,
      learners: context.learners,
      peers: () => this.#peers(),
      compare: (peer) => this.#compare(peer),
      isServing: context.isHealthy,
      isStopped: context.isCancelled,
      sleep: (delayMs) => new Promise((resolve) => void context.clock.after(delayMs, resolve)),
      deliver: context.deliver,
      onDifference({ fields, isUnproven }, isStale) {
        if (isStale) {
          const message = isUnproven
            ? "this member's raft log appears to be from an earlier cluster"
            : "a committed entry differs between this member and its peers";
          context.onFatal(new ClusterDataError(message, { code: "log-divergence", ...fields }));
        } else if (isUnproven)
          warn("ignoring a peer until its raft log can be compared", {
            code: "peer-log-unverified",
            ...fields,
          });
        else warn("a peer has a different committed entry", { code: "peer-log-differs", ...fields });
      },
      onError: context.onFatal,
    });
  }

  /** Returns the response to GET /kv/past. */
  report(): LogDigest {
    const { started, isHealthy } = this.#context;
    return {
      ...digestLog(started.memory),
      member: started.id,
      logId: this.logId.report,
      commit: String(started.memory.initialState().hardState.commit),
      syncMs: String(lastSyncMs(started.memory)),
      healthy: String(isHealthy()),
    };
  }

  /** Finds and stores the log ID, unless that is done. Call it periodically, and with the index of each new snapshot. */
  learnLogId(snapshotIndex: number = 0): void {
    const { clock, started, isHealthy } = this.#context;
    this.logId.findThrough(snapshotIndex);
    if (clock.now() < this.#learnAtMs) return;
    const needsPeers = this.logId.value === null;
    if (needsPeers && !isHealthy()) return;
    // Until the first snapshot, the WAL has the ID.
    if (snapshotIndex === 0 && started.memory.snapshot().meta.index === 0) return;
    this.#learnAtMs = Number.POSITIVE_INFINITY;
    this.#learn().catch(this.#context.onFatal);
  }

  /** Throws if an invariant of the log ID or of the guard is violated. For tests. */
  checkInvariants(): void {
    this.logId.checkInvariants();
    this.guard.checkInvariants();
  }

  async #learn(): Promise<void> {
    const logId = this.logId.value ?? (await this.#logIdFromPeers());
    if (logId === null) this.#learnAtMs = this.#context.clock.now() + LEARN_INTERVAL_MS;
    else if (!this.#context.isCancelled()) await this.logId.save(logId);
  }

  /** Only healthy members count, because they know the current membership and follow its log. */
  async #logIdFromPeers(): Promise<string | null> {
    const { id, isHealthy, random } = this.#context;
    if (this.logId.report !== "none") return null;
    const peers = this.#peers();
    const comparisons = await Promise.all(peers.map((peer) => this.#compare(peer)));
    if (!isHealthy() || peers.join() !== this.#peers().join()) return null;
    const reports = comparisons.map(
      (one, at) => [peers[at]!, one?.isServing && !one.differs ? one.logId : undefined] as const,
    );
    return chooseLogId(id, new Map(reports), random);
  }

  #peers(): NodeId[] {
    return this.#context.members().flatMap(({ id }) => (id === this.#context.id ? [] : id));
  }

  /**
   * Queries a peer and compares its log with this member's. Returns null if the peer runs etcd or does not respond, or
   * if the response does not name that member.
   */
  async #compare(peer: NodeId): Promise<LogComparison | null> {
    const { config, clusterId, members, started, isEtcd } = this.#context;
    const member = members().find((one) => one.id === peer);
    if (member === undefined || isEtcd(peer)) return null;
    const { digest = null } = await probePeer(member, "digest", { ...slowLinkOptions(config), clusterId });
    if (digest === null) return null;
    const report = digestSchema.safeParse(parseJsonObject(digest)).data ?? {}; // a later release may differ
    const { logId = "", healthy, member: responder } = report;
    if (responder !== peer) return null;
    const [own, ownLogId] = [digestLog(started.memory, report), this.logId.value];
    const raftIndex = firstDifference(own, report);
    const hasLogIds = ownLogId !== null && LOG_ID.test(logId);
    const hasCommonEntry = Object.keys(own).some((index) => index in report);
    const isProvenDifferent = raftIndex !== null || (hasLogIds && logId !== ownLogId);
    const isProven = isProvenDifferent || hasLogIds || hasCommonEntry;
    return {
      differs: isProven ? isProvenDifferent : isAnachronism(logEndOf(this.report()), logEndOf(report)),
      isUnproven: !isProven,
      isServing: healthy === "true",
      logId,
      fields: raftIndex === null ? { peer, logId: this.logId.report, peerLogId: logId } : { peer, raftIndex },
    };
  }
}

/** Reads a response to GET /kv/past. */
function logEndOf({ commit, syncMs, logId = "", healthy }: LogDigest): LogEnd {
  return {
    commit: Number(commit),
    syncMs: Number(syncMs),
    hasLogId: LOG_ID.test(logId),
    isServing: healthy === "true",
  };
}
