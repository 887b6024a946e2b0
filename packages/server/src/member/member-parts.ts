// Creates the parts of a member whose settings are long. etcd-server.ts calls these functions in order.

import { NONE } from "@kv/raft";
import type { HttpHandler } from "@kv/rafthttp";
import type { LocalState } from "../api/local-state.ts";
import { takeoverOf } from "../auth/accounts/takeover-record.ts";
import { memberStatus } from "../cluster/member-status.ts";
import { requestTimeoutMs } from "../config/config.ts";
import type { DivergenceCheck } from "../guards/log-divergence.ts";
import { peerHandler } from "../http/peer-handler.ts";
import { FileReach } from "../maintenance/file-reach.ts";
import { FileServer } from "../maintenance/file-server.ts";
import type { MemberMaintenance } from "../maintenance/maintenance.ts";
import { waitsForFounders } from "../replication/bootstrapped.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { applyStallDetector } from "../streams/apply-stall.ts";
import type { MemberUsage } from "../usage/member-usage.ts";
import type { JoinCoordinator } from "./join-coordinator.ts";
import type { LocalMember } from "./local-member.ts";
import type { MemberContext } from "./member-context.ts";
import { StartReadiness } from "./readiness.ts";
import type { Shutdown } from "./shutdown.ts";

/** Returns the readers of the member's snapshots and WAL, or null without a data directory. */
export function openFiles(
  { config, started, clock }: MemberContext,
  stack: RaftStack,
  shutdown: Shutdown,
): { readonly server: FileServer; readonly reach: FileReach } | null {
  const { listFiles } = started.storage;
  if (listFiles === undefined) return null;
  const server = new FileServer({
    listFiles,
    clock,
    timeoutMs: requestTimeoutMs(config),
    appliedIndex: () => stack.applier.index,
    savedIndex: () => stack.node.status().unstableOffset - 1,
  });
  const isStopped = (): boolean => shutdown.isClosing;
  return {
    server,
    reach: new FileReach({ listFiles, clock, restoredIndex: () => stack.restoredIndex, isStopped }),
  };
}

export function createReadiness({ config, started, clock }: MemberContext, stack: RaftStack): StartReadiness {
  return new StartReadiness({
    clock,
    timeoutMs: requestTimeoutMs(config),
    // All founders are present, so a slow first election is no reason to serve an empty store at level 0.
    leaderlessTimeoutMs: waitsForFounders(config, started) ? requestTimeoutMs(config) : 2 * config.electionMs,
    hasLeader: () => stack.leadership.leader !== NONE,
    hasOwnMembers: () => stack.hasOwnMembers,
    hasOwnState: () => stack.hasOwnState,
    isSuspended: () => stack.firstContact?.isWaiting === true,
  });
}

export function createLocalState(
  { config: { electionMs }, clock }: MemberContext,
  stack: RaftStack,
  local: LocalMember,
  shutdown: Shutdown,
): LocalState {
  const isStalled = applyStallDetector({
    electionMs,
    now: () => clock.now(),
    isHealthy: () => local.isHealthy(),
    appliedAtMs: () => stack.appliedAtMs,
  });
  const outage: LocalState["outage"] = () => {
    if (shutdown.isClosing || stack.node.status().isFailed) return "stopping";
    return stack.leadership.leaderlessMs >= 2 * electionMs || isStalled() ? "no-leader" : null;
  };
  return { store: stack.store, clock, outage };
}

/** The parts that respond to peers, apart from raft's transport. */
interface PeerServices {
  readonly usage: MemberUsage;
  readonly divergence: DivergenceCheck;
  readonly maintenance: MemberMaintenance;
  readonly joins: JoinCoordinator;
}

export function createPeerHandler(
  { started, clock, auditLog }: MemberContext,
  stack: RaftStack,
  local: LocalMember,
  { usage, divergence, maintenance, joins }: PeerServices,
): HttpHandler {
  return peerHandler(local, stack.raftHandler, {
    // The initial members of a new cluster query each other before there is a leader, and all have the same
    // member list, so they need not wait for readiness.
    readiness: started.peers === null ? local.readiness.forPeers() : null,
    status: () => ({
      ...memberStatus(local, clock.unixMs()),
      memoryBudgetBytes: stack.memory.budget.advertisedBytes,
      learners: local.learners(),
      // A member of 1.5 takes a peer without these two fields for an older release.
      enforcesQuotas: true,
      supportsRanges: true,
      ...(takeoverOf(local) !== null && { isTakenOver: true }),
    }),
    clients: () => ({ id: local.id, clients: usage.clients.report() }),
    past: () => divergence.report(),
    loggedMembers: () => stack.loggedMembers(),
    joins,
    auditLog,
    hash: (raftIndex) => maintenance.verifier.report(raftIndex),
    members: () => stack.cluster.members(),
    clusterVersion: () => stack.cluster.version,
  });
}
