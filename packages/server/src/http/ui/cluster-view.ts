// Cluster status for the console: each member's own report, and the leader if a majority agrees on one.

import type { NodeId } from "@kv/raft";
import { memberStatus } from "../../cluster/member-status.ts";
import { quorumFaultIn } from "../../cluster/quorum-fault.ts";
import type { MemberProbeResult, Server } from "../../api/server-api.ts";
import type { QuorumFault } from "../../api/status-api.ts";
import { MAX_FEATURE_LEVEL } from "../../config/feature-level.ts";
import { UPGRADE_COMMAND } from "../../errors/upgrade-advice.ts";

/** The response of `/ui/api/cluster`. */
export interface ClusterView {
  readonly clusterId: string;
  /** The member that served the request. */
  readonly answeredBy: NodeId;
  /** null if there is no leader. */
  readonly leader: NodeId | null;
  /** Number of watchers on this member. */
  readonly watchers: number;
  /** False on a gateway. */
  readonly canBackUp: boolean;
  readonly featureLevel: number;
  /** The command that enables the remaining features, or null if all are enabled. */
  readonly upgradeCommand: string | null;
  readonly members: readonly (MemberProbeResult & {
    readonly id: NodeId;
    readonly name: string;
    readonly clientUrls: readonly string[];
    readonly peerUrls: readonly string[];
    /** Why the member does not count toward quorum, or null if it does. */
    readonly quorumFault: QuorumFault | null;
    /** Set only for a learner. */
    readonly isLearner?: true;
  })[];
}

/** Queries all members, or reports only this server if it is a gateway. */
export async function clusterView(server: Server): Promise<ClusterView> {
  const isGateway = server.mode === "gateway";
  const [responses, faults] = isGateway
    ? [new Map([[server.id, ownStatus(server)]]), new Map([[server.id, null]])]
    : await Promise.all([server.memberStatuses(), server.quorumFaults()]);
  const learners = isGateway ? [] : server.learners();
  const members = server.members().map(({ id, name, clientUrls, peerUrls }) => ({
    id,
    name,
    clientUrls,
    peerUrls,
    ...(responses.get(id) ?? { isReachable: false, status: null }),
    quorumFault: responses.get(id)?.isReachable === true ? quorumFaultIn(faults, id) : "unreachable",
    ...(learners.includes(id) ? { isLearner: true as const } : {}),
  }));
  const { featureLevel } = server;
  return {
    clusterId: server.clusterId,
    answeredBy: server.id,
    leader: leaderOf(server.leader, members),
    watchers: server.storeStats().watchers,
    canBackUp: !isGateway,
    featureLevel,
    upgradeCommand: featureLevel < MAX_FEATURE_LEVEL ? UPGRADE_COMMAND : null,
    members,
  };
}

function ownStatus(server: Server): MemberProbeResult {
  return { isReachable: true, status: memberStatus(server, Date.now()) };
}

/**
 * Finds the leader by majority. Followers report a dead leader until they time out, and a partitioned leader
 * still reports itself.
 */
function leaderOf(known: NodeId, members: ClusterView["members"]): NodeId | null {
  const voters = members.filter(({ isLearner }) => isLearner !== true);
  const leads = ({ id }: { readonly id: NodeId }): boolean => {
    // etcd members do not report their leader, so reachable ones are assumed to agree with this member.
    const followers = voters.filter(({ isReachable, status }) =>
      status === null ? isReachable && id === known : status.leader === id,
    );
    return followers.length > voters.length / 2;
  };
  return members.find((member) => member.isReachable && leads(member))?.id ?? null;
}
