// Configures and starts the raft driver.

import { unsavedLimitBytes, processLimits } from "@kv/http/internal/memory";
import type { ConfState } from "@kv/raft";
import { RaftNode, type AsyncStateMachine, type StableStorage } from "@kv/raft/node";
import type { HttpTransport } from "@kv/rafthttp";
import type { Cluster } from "../cluster/cluster.ts";
import { MAX_INFLIGHT_APPENDS } from "../config/config.ts";
import { needsSave } from "../entries/summary.ts";
import type { CompatMode } from "./peers/compat-mode.ts";
import type { StackContext } from "./raft-stack-deps.ts";
import { withoutRemoved } from "./recovery/repair-conf-state.ts";

interface NodeParts {
  readonly cluster: Cluster;
  readonly compatMode: CompatMode;
  readonly transport: HttpTransport;
  readonly disk: StableStorage;
  readonly machine: AsyncStateMachine;
  /** Whether the member has finished starting, and may serve without waiting for its disk. */
  readonly isStarted: () => boolean;
}

/** Starts raft, which then applies the committed entries after the snapshot. */
export function startNode(
  context: StackContext,
  { cluster, compatMode, transport, disk, machine, isStarted }: NodeParts,
): RaftNode {
  const { config, started, clock, events } = context;
  const electionTick = Math.floor(config.electionMs / config.heartbeatMs);
  let readCount = 0;
  return new RaftNode({
    raft: {
      id: started.id,
      electionTick,
      heartbeatTick: 1,
      applied: started.memory.snapshot().meta.index,
      maxInflightMsgs: MAX_INFLIGHT_APPENDS,
      compat: compatMode.compat,
      keepElectionTimer: true,
      exemptLeaderFromLease: true,
      retrySnapshotOnUnreachable: false, // the transport always reports the outcome
      // With --etcd3-peers, etcd 2.x cannot connect at all, and etcd 3 members need the reply. A leader
      // that joined while this member was down has no other way to learn this member's term.
      mayReplyToStaleLeader: (id) =>
        config.etcd3Peers || compatMode.isKv(id) || transport.remoteDialect(id) === "kv",
      supportsTransfer: (id) => transport.dialect(id) === "kv",
      random: context.random,
      ...repairedConfState(context, cluster),
    },
    memory: started.memory,
    stable: disk,
    snapshotFiles: started.storage.snapshotFiles,
    transport,
    snapshotTimeoutMs: Number.POSITIVE_INFINITY, // the transport always reports the outcome
    machine,
    maxUnsavedBytes: unsavedLimitBytes(processLimits()),
    unsavedRules: {
      isAllowed: () => cluster.featureLevel > 0 && isStarted(), // level 0 keeps etcd's order
      needsSave,
      isThrottled: () => context.later.snapshots().isDelaying,
    },
    hasReaders: () => {
      const before = readCount;
      readCount = context.readCount() + context.staleReadCount();
      return readCount !== before || started.store.isWatched || cluster.featureLevel === 0;
    },
    clock,
    tickMs: config.heartbeatMs,
    // A new cluster has no leader to wait for, so it campaigns early. A restarted member first waits for a
    // leader, and a single member campaigns immediately anyway.
    initialTicks: started.peers === null || started.peers.length === 1 ? 0 : electionTick - 1,
    ...(started.peers === null ? {} : { bootstrap: started.peers }),
    onFatal: events.onFatal,
  });
}

/**
 * Returns a corrected ConfState if the snapshot's lists removed members. The store's membership is
 * authoritative.
 */
function repairedConfState(
  { started, logger }: StackContext,
  cluster: Cluster,
): { readonly confState?: ConfState } {
  const { confState } = started.memory.snapshot().meta;
  const repaired = withoutRemoved(confState, (id) => cluster.isRemoved(id));
  if (repaired === null) return {};
  logger.warn("dropped removed members from the voters", {
    code: "removed-voters-repaired",
    members: repaired.removed.join(" "),
  });
  return { confState: repaired.confState };
}
