// What a running member knows about itself and its cluster. The parts of `EtcdServer` read their state here.

import { NONE, type NodeId } from "@kv/raft";
import type { FollowerStats, Member, MemberServer, RaftStatus, SelfStats } from "../api/server-api.ts";
import type { DiskStatus, HistoryStart } from "../api/status-api.ts";
import { shownToClients } from "../cluster/placeholder-urls.ts";
import { clusterVersionOf } from "../cluster/versions.ts";
import { RELEASE, releaseOf } from "../config/config.ts";
import { AUTH_ENABLED_PATH } from "../entries/auth-paths.ts";
import type { FileReach } from "../maintenance/file-reach.ts";
import type { MemberMaintenance } from "../maintenance/maintenance.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import type { ServerMetrics } from "../stats/metrics.ts";
import { capacityOf, collectMetrics } from "./collect-metrics.ts";
import type { MemberContext } from "./member-context.ts";
import type { StartReadiness } from "./readiness.ts";

// A healthy cluster applies a SYNC entry every 500 ms. Missing three of them counts as unhealthy.
const HEALTHY_WITHIN_MS = 1_500;

export interface LocalMemberParts {
  readonly stack: RaftStack;
  readonly readiness: StartReadiness;
  readonly maintenance: MemberMaintenance;
  /** Undefined without a data directory. */
  readonly fileReach: FileReach | undefined;
}

/** Implements the read-only members of `MemberServer`, where they are documented. */
export class LocalMember {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly version: string;
  readonly programVersion: string | undefined;
  readonly readiness: StartReadiness;
  readonly #context: MemberContext;
  readonly #parts: LocalMemberParts;
  readonly #stack: RaftStack;

  constructor(context: MemberContext, parts: LocalMemberParts) {
    this.id = context.started.id;
    this.clusterId = context.started.clusterId;
    this.version = releaseOf(context.config).version;
    this.programVersion = context.programVersion;
    this.readiness = parts.readiness;
    this.#context = context;
    this.#parts = parts;
    this.#stack = parts.stack;
  }

  get leader(): NodeId {
    return this.#stack.leadership.leader;
  }

  get etcdIndex(): number {
    return this.#stack.store.index;
  }

  get featureLevel(): number {
    return this.#stack.cluster.featureLevel;
  }

  get clusterVersion(): string | null {
    // Clients of the v2 API choose their behaviour by this version. Only peers see that of a feature level.
    return this.featureLevel > 0 ? clusterVersionOf(RELEASE.version) : this.#stack.cluster.version;
  }

  get capacity(): MemberServer["capacity"] {
    return capacityOf(this.metrics());
  }

  get historyStart(): HistoryStart {
    const [first] = this.#stack.store.changes.timestamps();
    return { changeLogMs: first?.unixMs ?? null, filesMs: this.#parts.fileReach?.startMs ?? null };
  }

  get diskStatus(): DiskStatus {
    return this.#stack.diskStatus;
  }

  members(): readonly Member[] {
    return this.#stack.cluster.members().map(shownToClients);
  }

  learners(): readonly NodeId[] {
    return this.#stack.node.appliedConfState.learners;
  }

  peek(path: string): string | null {
    return this.#stack.store.peek(path);
  }

  isHealthy(): boolean {
    if (!this.readiness.isReady || this.leader === NONE) return false;
    // A follower may receive the leader's entries while its own proposals are lost.
    if (this.#stack.proposals.stalledMs >= HEALTHY_WITHIN_MS) return false;
    if (this.#context.clock.now() - this.#stack.appliedAtMs < HEALTHY_WITHIN_MS) return true;
    // An etcd 3 leader proposes SYNC only while keys have TTLs, so an idle raft log does not indicate a
    // stall.
    const isLedByEtcd = this.leader !== this.id && this.#stack.transport.dialect(this.leader) !== "kv";
    return this.#context.config.etcd3Peers && isLedByEtcd && this.#stack.hasOwnState;
  }

  selfStats(): SelfStats {
    return this.#context.stats.self();
  }

  leaderStats(): ReadonlyMap<NodeId, FollowerStats> | null {
    return this.#stack.leadership.isOwn ? this.#context.stats.followers() : null;
  }

  raftStatus(): RaftStatus {
    return this.#stack.node.status();
  }

  metrics(): ServerMetrics {
    const { backups, verifier } = this.#parts.maintenance;
    return {
      ...collectMetrics(this.#stack, this.#context.stats, this.#context.counts),
      lastBackupMs: backups.lastSuccessMs,
      historyStart: this.historyStart,
      hasStateMismatch: verifier.hasMismatch,
      isAuthEnabled: this.peek(AUTH_ENABLED_PATH) === "true",
    };
  }
}
