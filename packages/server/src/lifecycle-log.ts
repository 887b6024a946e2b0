// What the log says of a member's life, in etcd's words where it has some: scripts wait for them.

import { NONE, type NodeId } from "@kv/raft";
import type { Logger } from "./logger.ts";
import type { Bootstrapped } from "./start/bootstrap.ts";

/** Writes them. */
export class Announcements {
  readonly #logger: Logger;
  readonly #raftLogger: Logger;

  constructor(rootLogger: Logger) {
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
    this.#logger.info(`starting server... [version: ${version}, cluster version: to_be_decided]`);
  }

  /** `NONE` for `leader`: there is none. */
  leaderChanged(id: NodeId, change: { previous: NodeId; leader: NodeId; term: number }): void {
    const { previous, leader, term } = change;
    if (previous !== NONE) this.#raftLogger.info(`raft.node: ${id} lost leader ${previous} at term ${term}`);
    if (leader !== NONE) this.#raftLogger.info(`raft.node: ${id} elected leader ${leader} at term ${term}`);
  }

  /** `previous` is null the first time. */
  versionSet(version: string, previous: string | null): void {
    const now = release(version);
    if (previous === null) this.#logger.notice(`set the initial cluster version to ${now}`);
    else this.#logger.notice(`updated the cluster version from ${release(previous)} to ${now}`);
  }

  /** `by`: who says so, its own log or another member. */
  removed(by: "log" | "peers", isLast: boolean): void {
    this.#logger.error("the member has been permanently removed from the cluster");
    if (isLast) {
      this.#logger.error(
        "it was the last member: keep its data-dir, nothing else has the keys. To go on with them, start a copy that kvctl backup makes of it with --force-new-cluster",
      );
      return;
    }
    this.#logger.info("the data-dir used by this member must be removed.");
    // A majority on the other side of a broken network has gone on meanwhile, and ends when that is whole again. The last word
    // counts: `systemctl status` shows few lines.
    if (by === "peers") {
      this.#logger.notice(
        "but if nobody has removed this member, another one was started with --force-new-cluster while it did not reach this one: then keep the data-dir, which may have writes that are nowhere else",
      );
    }
  }

  cannotGoOn(error: unknown): void {
    this.#logger.error("stopping: this member cannot go on", {
      reason: reasonOf(error),
    });
  }
}

/** The outermost error says only that the node has failed, and a program may end without a look at the rest. */
function reasonOf(error: unknown): string {
  const chain = new Set<unknown>([error]);
  for (const link of chain) if (link instanceof Error && link.cause !== undefined) chain.add(link.cause);
  return [...chain].map((link) => (link instanceof Error ? link.message : String(link))).join(": ");
}

function release(version: string): string {
  return version.split(".").slice(0, 2).join(".");
}
