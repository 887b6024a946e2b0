// Logs warnings for events of the raft node.

import type { Logger } from "@kv/http";
import type { RaftNode } from "@kv/raft/node";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { reasonOf } from "../errors/fatal-errors.ts";
import type { Clock } from "../runtime/clock.ts";

/** One default heartbeat interval. Applying blocks the event loop. */
const SLOW_APPLY_MS = 100;

export interface NodeWarningsDeps {
  readonly logger: Logger;
  readonly clock: Clock;
  /** False during WAL replay, when large batches are normal and no client waits for them. */
  readonly isLive: () => boolean;
}

/** Subscribes to the node's events. Each warning is logged at most once a minute. */
export function logNodeWarnings(
  node: Pick<RaftNode, "on">,
  { logger, clock, isLive }: NodeWarningsDeps,
): void {
  const warnings = new WarningLimiter(logger, clock);
  node.on("forged", ({ from, term, commit }) => {
    warnings.warn("rejected a heartbeat whose commit index this member never acknowledged", {
      code: "heartbeat-commit-ahead",
      from,
      term,
      commit,
    });
  });
  node.on("snapshotUnreadable", ({ index, error }) => {
    warnings.warn("cannot read the snapshot for a follower; writing a new one", {
      code: "snapshot-unreadable",
      raftIndex: index,
      reason: reasonOf(error),
    });
  });
  node.on("applied", ({ count, durationMs }) => {
    if (durationMs < SLOW_APPLY_MS || !isLive()) return;
    warnings.warn("applying entries was slow; requests are large or the machine is busy", {
      code: "slow-apply",
      entries: count,
      durationMs: Math.round(durationMs),
    });
  });
}
