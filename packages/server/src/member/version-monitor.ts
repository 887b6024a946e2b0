// The leader sets the cluster version to the lowest version among the members, or to the version of
// the configured feature level once all members support it.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import { RELEASE, type Release } from "../config/config.ts";
import { clusterVersionAt, V3_LEVEL } from "../config/feature-level.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { Proposals } from "../propose/proposals.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import type { Member } from "../api/server-api.ts";
import { clusterVersionOf, isLowerRelease } from "../cluster/versions.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

export interface VersionMonitorDeps {
  readonly id: NodeId;
  readonly release: Release;
  readonly cluster: Cluster;
  readonly proposals: Proposals;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  /** The server version of a member, or null when it cannot be reached. */
  readonly fetchServerVersion: (member: Member) => Promise<string | null>;
  /** The feature level that the leader raises the cluster to. */
  readonly wantedFeatureLevel: () => number;
  /** The highest feature level that a member supports, or null if it is not connected. */
  readonly maxFeatureLevel: (id: NodeId) => number | null;
}

/** Checks the members' versions and raises the cluster version. Runs at most one check at a time. */
export class VersionMonitor {
  readonly #deps: VersionMonitorDeps;
  #running: Promise<void> | null = null;

  constructor(deps: VersionMonitorDeps) {
    this.#deps = deps;
  }

  /** Starts a check if this member is the leader, or joins the running one. Never rejects. */
  check(): Promise<void> {
    if (!this.#deps.isLeader()) return Promise.resolve();
    this.#running ??= this.#update().finally(() => {
      this.#running = null;
    });
    return this.#running;
  }

  /** Whether the configured feature level is above the cluster's, and nothing prevents raising it. */
  get mayRaiseFeatureLevel(): boolean {
    const wanted = this.#deps.wantedFeatureLevel();
    return wanted > this.#deps.cluster.featureLevel && this.#obstacleTo(wanted) === null;
  }

  /**
   * Raises the feature level, on any member. Does nothing if the cluster has reached it.
   *
   * @throws {KvError | EtcdError} Code 600 with the obstacle as its cause, or 300 on timeout.
   */
  async raiseFeatureLevel(level: number, etcdIndex: number): Promise<void> {
    if (this.#deps.cluster.featureLevel >= level) return;
    const obstacle = this.#obstacleTo(level);
    if (obstacle !== null) throw new KvError(KvErrorCode.LevelTooLow, obstacle, etcdIndex);
    await this.#propose(clusterVersionAt(level));
  }

  /**
   * Proposes a level again, on any member, if the cluster is still below it and nothing prevents it. Pass the
   * level that this member's WAL is marked for, because the mark rules out a rollback. Never rejects.
   */
  async resumeUpgrade(level: number): Promise<void> {
    if (this.#deps.cluster.featureLevel >= level || this.#obstacleTo(level) !== null) return;
    this.#deps.logger.notice(`resuming an interrupted upgrade to feature level ${level}`);
    await this.#proposeOrWarn(clusterVersionAt(level));
  }

  /** Returns the reason why the cluster cannot move to a feature level, or null. */
  #obstacleTo(level: number): string | null {
    const { cluster, id, release, maxFeatureLevel } = this.#deps;
    if (release.version !== RELEASE.version) return "restart all members without --etcd3-peers first";
    if (cluster.member(id) === null) return "this member has not joined the cluster yet";
    const obstacles = cluster.members().flatMap((member) => {
      const supported = member.id === id ? level : maxFeatureLevel(member.id);
      const name = member.name === "" ? member.id : `${member.name} (${member.id})`;
      if (supported === null) return `member ${name} is not connected: start it or remove it first`;
      return supported < level ? `member ${name} runs etcd or an older kvd: upgrade it first` : [];
    });
    return obstacles.join("; ") || null;
  }

  /** Whether a poll, which opens a connection to each peer, could neither raise the version nor find a peer down. */
  get #isSettled(): boolean {
    const { cluster, id, release, maxFeatureLevel } = this.#deps;
    return (
      cluster.version === clusterVersionOf(release.version) &&
      cluster.members().every((member) => member.id === id || maxFeatureLevel(member.id) !== null)
    );
  }

  async #update(): Promise<void> {
    const { cluster, wantedFeatureLevel } = this.#deps;
    // Above level 0, the members' etcd versions no longer matter.
    const isPolled = cluster.featureLevel === 0 && !this.mayRaiseFeatureLevel && !this.#isSettled;
    const lowest = isPolled ? await this.#lowestVersion() : null;
    const wanted = this.mayRaiseFeatureLevel
      ? clusterVersionAt(wantedFeatureLevel())
      : this.#versionFor(lowest);
    if (wanted === null || (cluster.version !== null && !isLowerRelease(cluster.version, wanted))) return;
    await this.#proposeOrWarn(wanted);
  }

  async #proposeOrWarn(version: string): Promise<void> {
    try {
      await this.#propose(version);
    } catch (error) {
      this.#deps.logger.warn("cannot propose the cluster version", {
        code: "version-proposal-failed",
        version,
        reason: reasonOf(error),
      });
    }
  }

  /** If a peer is unreachable, an undecided cluster gets the minimum version and a decided one is unchanged. */
  #versionFor(lowest: string | null): string | null {
    if (lowest !== null) return clusterVersionOf(lowest);
    return this.#deps.cluster.version === null ? this.#deps.release.minCluster : null;
  }

  async #propose(version: string): Promise<void> {
    const { cluster, proposals } = this.#deps;
    const request = newRequest("PUT", VERSION_PATH);
    request.val = version;
    try {
      await proposals.propose(request, NO_CALLER);
    } catch (error) {
      // The entry is dropped if another member has raised the feature level first.
      if (cluster.version === null || isLowerRelease(cluster.version, version)) throw error;
    }
  }

  /** Returns null if a member is unreachable. */
  async #lowestVersion(): Promise<string | null> {
    const { cluster, id, release, fetchServerVersion } = this.#deps;
    const others = cluster.members().filter((member) => member.id !== id);
    const versions = await Promise.all(others.map(fetchServerVersion));
    let lowest = release.version;
    for (const version of versions) {
      if (version === null) return null;
      if (isLowerRelease(version, lowest)) lowest = version;
    }
    return lowest;
  }
}

/**
 * Returns the level that a new cluster gets, or 0 if it has one already. That is `wanted`, or less if a peer supports
 * only a lower level with the v3 API. The WAL's mark covers another level that the member has stored but not applied yet.
 */
export function pendingInitialLevel(
  wanted: number,
  {
    cluster,
    transport,
    formatGuard: { formatLevel },
  }: Pick<RaftStack, "cluster" | "transport" | "formatGuard">,
): number {
  if (cluster.featureLevel > 0) return 0;
  const supported = cluster.members().map(({ id }) => transport.maxFeatureLevel(id) ?? wanted);
  const level = Math.min(wanted, Math.max(V3_LEVEL, Math.min(...supported)));
  return formatLevel === 0 || formatLevel === level ? level : 0;
}
