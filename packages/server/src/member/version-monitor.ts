// The leader sets the cluster version to the lowest version among the members, or to that of a feature level if the
// settings request it and all members support it. Any member completes an upgrade that has begun.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import { RELEASE, type Release } from "../config/config.ts";
import {
  BASE_LEVEL,
  clusterVersionAt,
  MAX_FEATURE_LEVEL,
  selectedLevel,
  type SelectedLevel,
} from "../config/feature-level.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { LevelGoal } from "../cluster/founders.ts";
import type { Proposals } from "../propose/proposals.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import type { Member } from "../api/server-api.ts";
import { clusterVersionOf, isLowerRelease } from "../cluster/versions.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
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
  readonly levelGoal: () => LevelGoal;
  /** The highest feature level that a member supports, or null if it is not connected. */
  readonly maxFeatureLevel: (id: NodeId) => number | null;
}

/** Checks the members' versions and raises the cluster version. Runs at most one check at a time. */
export class VersionMonitor {
  readonly #deps: VersionMonitorDeps;
  #running: Promise<void> | null = null;
  #finishing: Promise<void> | null = null;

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

  /** Whether the settings request a higher level than the cluster has, and nothing prevents it. */
  get mayRaiseFeatureLevel(): boolean {
    return this.#dueLevel() !== null;
  }

  /** Whether all members are connected and support level 3. */
  get isUnobstructed(): boolean {
    return this.obstacle(BASE_LEVEL) === null;
  }

  /** Whether the cluster is at level 1 or 2, which only an earlier release sets. */
  get isBetweenLevels(): boolean {
    const { featureLevel } = this.#deps.cluster;
    return featureLevel > 0 && featureLevel < BASE_LEVEL;
  }

  /**
   * Raises the feature level, on any member. Does nothing if the cluster has reached it.
   *
   * @throws {KvError | EtcdError} Code 600 with the obstacle as its cause, or 300 on timeout.
   */
  async raiseFeatureLevel(level: SelectedLevel, etcdIndex: number): Promise<void> {
    if (this.#deps.cluster.featureLevel >= level) return;
    const needsOnlyQuorum = level === BASE_LEVEL && this.isBetweenLevels; // see `finishUpgrade`
    const obstacle = needsOnlyQuorum ? null : this.obstacle(level);
    if (obstacle !== null) throw new KvError(KvErrorCode.LevelTooLow, obstacle, etcdIndex);
    await this.#propose(clusterVersionAt(level));
  }

  /**
   * Proposes level 3 from level 1 or 2, on any member, or joins the proposal in flight. It needs only a quorum, because
   * those levels exclude etcd, and every kvd that may share the cluster supports level 3. Never rejects.
   */
  finishUpgrade(): Promise<void> {
    this.#finishing ??= this.#proposeOrWarn(clusterVersionAt(BASE_LEVEL)).finally(() => {
      this.#finishing = null;
    });
    return this.#finishing;
  }

  /**
   * Proposes the level that this member's WAL is marked for, on any member, if the cluster is still below it and nothing
   * prevents it. The mark already rules out a rollback. Never rejects.
   */
  async resumeUpgrade(formatLevel: number): Promise<void> {
    if (this.#deps.cluster.featureLevel >= formatLevel) return;
    const level = selectedLevel(formatLevel);
    if (this.obstacle(level) !== null) return;
    this.#deps.logger.notice(`resuming an interrupted upgrade to feature level ${level}`);
    await this.#proposeOrWarn(clusterVersionAt(level));
  }

  /** Returns the reason why the cluster cannot rise to a level, or null. */
  obstacle(level: SelectedLevel): string | null {
    const { cluster, id, release, maxFeatureLevel } = this.#deps;
    if (release.version !== RELEASE.version) return "restart all members without --etcd3-peers first";
    if (cluster.member(id) === null) return "this member has not joined the cluster yet";
    const obstacles = cluster.members().flatMap((member) => {
      const supported = member.id === id ? MAX_FEATURE_LEVEL : maxFeatureLevel(member.id);
      const name = member.name === "" ? member.id : `${member.name} (${member.id})`;
      if (supported === null) return `member ${name} is not connected: start it or remove it first`;
      if (supported >= level) return [];
      const program = supported < BASE_LEVEL ? "etcd or an older kvd" : "an older kvd";
      return `member ${name} runs ${program}: upgrade it first`;
    });
    return obstacles.join("; ") || null;
  }

  /** Returns the level that the settings request, if the cluster is below it and nothing prevents it. */
  #dueLevel(): SelectedLevel | null {
    const { cluster, levelGoal } = this.#deps;
    const goal = levelGoal();
    if (goal === "pending" || goal <= cluster.featureLevel) return null;
    return this.obstacle(goal) === null ? goal : null;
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
    const { cluster } = this.#deps;
    // Above level 0, the members' etcd versions no longer matter.
    const isPolled = cluster.featureLevel === 0 && !this.mayRaiseFeatureLevel && !this.#isSettled;
    const lowest = isPolled ? await this.#lowestVersion() : null;
    const level = this.#dueLevel();
    const wanted = level === null ? this.#versionFor(lowest) : clusterVersionAt(level);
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
