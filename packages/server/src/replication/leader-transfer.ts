// Transfers leadership, on an operator's request or before a graceful shutdown.
//
// A shutdown then waits for pending requests. If the whole cluster is stopping, neither step can succeed. Both
// end early once the peers have disconnected.

import { NONE, RaftError, type NodeId } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import type { HttpTransport } from "@kv/rafthttp";
import { ErrorCode, EtcdError } from "@kv/store";
import type { QuorumFault } from "../api/status-api.ts";
import { describeFault } from "../cluster/reconfig-check.ts";
import type { Clock } from "../runtime/clock.ts";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import type { Proposals } from "../propose/proposals.ts";
import type { Leadership } from "./leadership.ts";

const POLL_INTERVAL_MS = 5;

export interface LeaderTransferDeps {
  readonly node: Pick<RaftNode, "id" | "status" | "appliedConfState" | "transferLeader">;
  readonly transport: Pick<HttpTransport, "activeSince" | "dialect">;
  readonly leadership: Pick<Leadership, "isOwn">;
  readonly proposals: Pick<Proposals, "waiting">;
  readonly clock: Pick<Clock, "now" | "after">;
  readonly electionMs: number;
  /** The time after which every pending request has completed or timed out. */
  readonly requestTimeoutMs: number;
}

/**
 * Transfers leadership to `requested`, or to the most up-to-date transferee, and resolves with its ID once it leads.
 *
 * @throws {KvError} 604 if this member is not the leader.
 * @throws {EtcdError} 209 if the transferee cannot lead, or 300 after two election timeouts.
 */
export async function transferOnRequest(
  deps: Pick<LeaderTransferDeps, "node" | "transport" | "electionMs"> & {
    readonly faultOf: (id: NodeId) => Promise<QuorumFault | null>;
  },
  requested: NodeId | null,
): Promise<NodeId> {
  const { node, faultOf, electionMs } = deps;
  const leader = node.status().lead;
  if (requested === leader && leader !== NONE) return leader;
  if (leader !== node.id) throw new KvError(KvErrorCode.NotLeader, leader === NONE ? "" : leader);
  const transferee = transferees(deps).find((id) => requested === null || id === requested);
  if (transferee === undefined) {
    const subject = requested === null ? "no other member is" : "the transferee is not";
    throw new EtcdError(ErrorCode.InvalidField, `${subject} a connected voter that runs kvd`, 0);
  }
  // The leader accepts no writes during a transfer, which such a member would let time out.
  const fault = await faultOf(transferee);
  if (fault !== null)
    throw new EtcdError(ErrorCode.InvalidField, `the transferee ${describeFault(fault)}`, 0);
  try {
    await node.transferLeader(transferee, { timeoutMs: 2 * electionMs });
  } catch (error) {
    throw error instanceof RaftError ? new EtcdError(ErrorCode.RaftInternal, error.message, 0) : error;
  }
  return transferee;
}

/** Transfers leadership, then waits for pending requests as long as a quorum is connected. */
export async function prepareShutdown(deps: LeaderTransferDeps): Promise<void> {
  await transferLeadership(deps);
  let isDrained = false;
  const drained = deps.proposals.waiting.whenEmpty().then(() => {
    isDrained = true;
  });
  await Promise.race([
    drained,
    until(deps, deps.requestTimeoutMs, () => isDrained || !isQuorumConnected(deps)),
  ]);
}

/** Tries each transferee in turn, the most up-to-date first, until this member is no longer the leader. */
async function transferLeadership(deps: LeaderTransferDeps): Promise<void> {
  const { node, leadership, transport, electionMs } = deps;
  const tried = new Set<NodeId>();
  while (leadership.isOwn) {
    const transferee = transferees(deps).find((id) => !tried.has(id));
    if (transferee === undefined) return;
    tried.add(transferee);
    // The loop checks the outcome itself, and tries the next member on failure.
    node.transferLeader(transferee, { timeoutMs: electionMs }).catch(() => undefined);
    await until(deps, electionMs / 2, () => !leadership.isOwn || transport.activeSince(transferee) === null);
  }
}

/** Returns the connected kv voters, most up-to-date first. etcd 2.x does not support a transfer. */
function transferees({ node, transport }: Pick<LeaderTransferDeps, "node" | "transport">): NodeId[] {
  const { progress, config } = node.status();
  if (progress === null) return [];
  const matchOf = (id: NodeId): number => progress[id]?.match ?? 0;
  return config.voters
    .filter((id) => id !== node.id && transport.activeSince(id) !== null)
    .filter((id) => transport.dialect(id) === "kv")
    .toSorted((a, b) => matchOf(b) - matchOf(a));
}

function isQuorumConnected({ node, transport }: LeaderTransferDeps): boolean {
  const { voters } = node.appliedConfState;
  const connected = voters.filter((id) => id === node.id || transport.activeSince(id) !== null);
  return connected.length > voters.length / 2;
}

async function until({ clock }: LeaderTransferDeps, limitMs: number, isDone: () => boolean): Promise<void> {
  const deadline = clock.now() + limitMs;
  while (!isDone() && clock.now() < deadline) {
    await new Promise<void>((resolve) => {
      clock.after(POLL_INTERVAL_MS, resolve);
    });
  }
}
