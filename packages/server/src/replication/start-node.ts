// Configures and starts the raft driver, and passes its events to the raft stack's components.

import { NONE, type ConfState } from "@kv/raft";
import { RaftNode, type AsyncStateMachine } from "@kv/raft/node";
import type { Bootstrapped } from "./bootstrapped.ts";
import { withoutRemoved } from "./recovery/repair-conf-state.ts";
import { MAX_INFLIGHT_APPENDS, type ServerConfig } from "../config/config.ts";
import { logNodeWarnings } from "./node-warnings.ts";
import type { PreVoteFallback } from "./peers/prevote-fallback.ts";
import type { RaftStack } from "./raft-stack.ts";
import type { RaftStackDeps } from "./raft-stack-deps.ts";

type Parts = Pick<
  RaftStack,
  | "id"
  | "applier"
  | "cluster"
  | "compatMode"
  | "disk"
  | "leadership"
  | "membership"
  | "proposals"
  | "replay"
  | "transport"
>;

export interface StartNodeDeps extends Pick<RaftStackDeps, "clock" | "events" | "logger" | "random"> {
  readonly config: ServerConfig;
  readonly started: Bootstrapped;
  readonly machine: AsyncStateMachine;
  readonly preVoteFallback: PreVoteFallback;
}

/** Starts raft. All other components of the raft stack must exist. */
export function startNode(stack: Parts, deps: StartNodeDeps): RaftNode {
  const { config, started, clock, events } = deps;
  const electionTick = Math.floor(config.electionMs / config.heartbeatMs);
  const node = new RaftNode({
    raft: {
      id: stack.id,
      electionTick,
      heartbeatTick: 1,
      applied: stack.applier.index,
      maxInflightMsgs: MAX_INFLIGHT_APPENDS,
      compat: stack.compatMode.compat,
      keepElectionTimer: true,
      exemptLeaderFromLease: true,
      retrySnapshotOnUnreachable: false, // the transport always reports the outcome
      // With --etcd3-peers, etcd 2.x cannot connect at all, and etcd 3 members need the reply. A leader
      // that joined while this member was down has no other way to learn this member's term.
      mayReplyToStaleLeader: (id) =>
        config.etcd3Peers || stack.compatMode.isKv(id) || stack.transport.remoteDialect(id) === "kv",
      supportsTransfer: (id) => stack.transport.dialect(id) === "kv",
      random: deps.random,
      ...repairedConfState(stack, deps),
    },
    memory: started.memory,
    stable: stack.disk,
    snapshotFiles: started.storage.snapshotFiles,
    transport: stack.transport,
    snapshotTimeoutMs: Number.POSITIVE_INFINITY, // the transport always reports the outcome
    machine: deps.machine,
    clock,
    tickMs: config.heartbeatMs,
    // A new cluster has no leader to wait for, so it campaigns early. A restarted member first waits for a
    // leader, and a single member campaigns immediately anyway.
    initialTicks: started.peers === null || started.peers.length === 1 ? 0 : electionTick - 1,
    ...(started.peers === null ? {} : { bootstrap: started.peers }),
    onFatal: events.onFatal,
  });
  observeNode(node, stack, deps);
  return node;
}

function observeNode(node: RaftNode, stack: Parts, deps: StartNodeDeps): void {
  const { config, started, clock, events, logger } = deps;
  node.on("membership", ({ voters }) => {
    stack.compatMode.changed();
    // The initial entries of a new cluster are all conf changes, so the state machine does not report them.
    if (voters.length === started.peers?.length) stack.replay.applied(stack.replay.lastIndex);
  });
  // The last replayed entry can also be a conf change, if a member was being added.
  node.on("applied", () => stack.replay.applied(stack.applier.index));
  logNodeWarnings(node, { logger, clock, isLive: () => stack.replay.isDone });
  node.on("dropped", (data) => stack.proposals.returned(data));
  node.on("droppedChanges", (changes) => stack.membership.returned(changes));
  node.on("leader", ({ lead, term }) => {
    if (lead === stack.leadership.leader) return; // only the role has changed
    const diskWaitMs = stack.leadership.isOwn ? Math.round(stack.disk.waitMs) : 0;
    if (diskWaitMs >= config.electionMs)
      logger.warn("leader stepped down during a disk stall", { code: "leader-disk-stall", diskWaitMs });
    events.onLeader(lead, term);
    stack.leadership.changed(lead);
    deps.preVoteFallback.leaderChanged();
    // Nothing can be proposed from inside raft's loop, so defer.
    if (lead === NONE) return;
    clock.defer(() => {
      stack.proposals.leaderKnown();
      stack.proposals.onLeaderReconnected(); // the previous leader may have been re-elected
    });
  });
}

/**
 * Returns a corrected ConfState if the snapshot's lists removed members. The store's membership is
 * authoritative.
 */
function repairedConfState(
  stack: Parts,
  { started, logger }: StartNodeDeps,
): { readonly confState?: ConfState } {
  const { confState } = started.memory.snapshot().meta;
  const repaired = withoutRemoved(confState, (id) => stack.cluster.isRemoved(id));
  if (repaired === null) return {};
  logger.warn("dropped removed members from the voters", {
    code: "removed-voters-repaired",
    members: repaired.removed.join(" "),
  });
  return { confState: repaired.confState };
}
