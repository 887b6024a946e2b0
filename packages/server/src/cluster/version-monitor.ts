// The leader sets the cluster version to the lowest version among the members.

import type { NodeId } from "@kv/raft";
import type { Release } from "../config.ts";
import type { Cluster } from "./cluster.ts";
import { VERSION_PATH } from "./cluster.ts";
import type { Logger } from "../logger.ts";
import type { Proposals } from "../requests/proposals.ts";
import { newRequest } from "../requests/request.ts";
import type { Member } from "../server-api.ts";
import { clusterVersionOf, isLowerRelease } from "./versions.ts";
import { reasonOf } from "../errors.ts";

export interface VersionMonitorDeps {
  readonly id: NodeId;
  readonly release: Release;
  readonly cluster: Cluster;
  readonly proposals: Proposals;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  /** The server version of a member, or null when it cannot be reached. */
  readonly fetchServerVersion: (member: Member) => Promise<string | null>;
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

  async #update(): Promise<void> {
    const { cluster, proposals, logger, release } = this.#deps;
    const lowest = await this.#lowestVersion();
    const current = cluster.version;
    // If a peer is unreachable, an undecided cluster gets the minimum version and a decided one is unchanged.
    const wanted =
      lowest === null ? (current === null ? release.minCluster : null) : clusterVersionOf(lowest);
    if (wanted === null || (current !== null && !isLowerRelease(current, wanted))) return;
    const request = newRequest("PUT", VERSION_PATH);
    request.val = wanted;
    try {
      await proposals.propose(request);
    } catch (error) {
      logger.warn("cannot propose the cluster version", {
        code: "version-proposal-failed",
        version: wanted,
        reason: reasonOf(error),
      });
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
