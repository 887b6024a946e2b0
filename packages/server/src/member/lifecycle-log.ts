// Logs a member's start, leader changes and removal. etcd's lines keep their text, because scripts wait for them.

import type { Logger } from "@kv/http";
import { NONE, type NodeId } from "@kv/raft";
import { V3_VERSION } from "../config/config.ts";
import { clusterVersionAt, featureLevelOf } from "../config/feature-level.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { reasonOf } from "../errors/fatal-errors.ts";

/** The lifecycle messages of one member. */
export class LifecycleLog {
  readonly #logger: Logger;
  readonly #raftLogger: Logger;
  readonly #replacesEtcd3: boolean;

  /** If the member replaces etcd 3, the lines have the versions that its clients see. */
  constructor(rootLogger: Logger, replacesEtcd3 = false) {
    this.#replacesEtcd3 = replacesEtcd3;
    this.#logger = rootLogger.child({ pkg: "etcdserver" });
    this.#raftLogger = rootLogger.child({ pkg: "raft" });
  }

  started({ id, clusterId, memory, isRestart }: Bootstrapped, version: string): void {
    const { commit } = memory.initialState().hardState;
    this.#logger.info(
      isRestart
        ? `restarting member ${id} in cluster ${clusterId} at commit index ${commit}`
        : `starting member ${id} in cluster ${clusterId}`,
    );
    const shown = this.#replacesEtcd3 ? V3_VERSION : version;
    this.#logger.info(`starting server... [version: ${shown}, cluster version: to_be_decided]`);
  }

  /** Logs a leader change. `leader` is `NONE` if the leader was lost. */
  leaderChanged(id: NodeId, change: { previous: NodeId; leader: NodeId; term: number }): void {
    const { previous, leader, term } = change;
    if (previous !== NONE) this.#raftLogger.info(`raft.node: ${id} lost leader ${previous} at term ${term}`);
    if (leader === id) this.#raftLogger.info(`${id} became leader at term ${term}`);
    if (leader !== NONE) this.#raftLogger.info(`raft.node: ${id} elected leader ${leader} at term ${term}`);
  }

  /** `previous` is null the first time. */
  versionSet(version: string, previous: string | null): void {
    const now = release(version);
    const level = featureLevelOf(version);
    // Scripts wait for this line. Above level 0, the stored version encodes the level and is not an etcd version.
    const initial = level === 0 ? version : this.#replacesEtcd3 ? V3_VERSION : clusterVersionAt(0);
    if (previous === null) this.#logger.notice(`set the initial cluster version to ${release(initial)}`);
    else if (level === 0)
      this.#logger.notice(`updated the cluster version from ${release(previous)} to ${now}`);
    if (level > 0) this.#logger.notice("raised the feature level", { featureLevel: level });
  }

  /** `by` is the source: this member's raft log, or a peer that rejected its connection. */
  removed(by: "log" | "peers", isLast: boolean): void {
    this.#logger.error("the member has been permanently removed from the cluster", {
      code: "member-removed",
    });
    if (isLast) {
      this.#logger.error(
        "the last member was removed; keep its data-dir, which has the only copy of the keys",
        { code: "last-member-removed" },
      );
      return;
    }
    this.#logger.info("the data-dir used by this member must be removed.");
    // The peers may have been restored during a partition while this side kept accepting writes. This line comes
    // last because `systemctl status` shows only a few.
    if (by === "peers") {
      this.#logger.notice(
        "if the removal is unexpected, keep the data-dir: a peer may have used --force-new-cluster",
        { code: "removed-by-peers" },
      );
    }
  }

  fatal(error: unknown): void {
    this.#logger.error("stopping after a fatal error", {
      code: "member-failed",
      reason: reasonOf(error),
    });
  }
}

function release(version: string): string {
  return version.split(".").slice(0, 2).join(".");
}
