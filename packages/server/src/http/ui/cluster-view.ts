// How the cluster is, for people: each member in its own words, and who leads if a majority says so.

import type { NodeId } from "@kv/raft";
import { memberStatus } from "../../cluster/member-status.ts";
import type { MemberAnswer, Server } from "../../server-api.ts";

/** What `/ui/api/cluster` tells. */
export interface ClusterView {
  readonly clusterId: string;
  /** The member that was asked. */
  readonly answeredBy: NodeId;
  /** Null when nobody leads: no write succeeds then. */
  readonly leader: NodeId | null;
  /** Of this member's clients. */
  readonly watchers: number;
  readonly members: readonly (MemberAnswer & {
    readonly id: NodeId;
    readonly name: string;
    readonly clientUrls: readonly string[];
    /** Only of one without a vote. */
    readonly isLearner?: true;
  })[];
}

/** Asks the members, or tells of this one alone where it has no way to ask. */
export async function clusterView(server: Server): Promise<ClusterView> {
  const answers = (await server.askMembers?.()) ?? new Map([[server.id, ownAnswer(server)]]);
  const learners = server.learners?.() ?? [];
  const members = server.members().map(({ id, name, clientUrls }) => {
    const { isReachable, status } = answers.get(id) ?? { isReachable: false, status: null };
    return {
      id,
      name,
      clientUrls,
      isReachable,
      status,
      ...(learners.includes(id) ? { isLearner: true as const } : {}),
    };
  });
  return {
    clusterId: server.clusterId,
    answeredBy: server.id,
    leader: leaderOf(server.leader, members),
    watchers: server.storeStats().watchers,
    members,
  };
}

function ownAnswer(server: Server): MemberAnswer {
  return { isReachable: true, status: memberStatus(server, Date.now()) };
}

/** Members name a leader that is gone until they miss it, and one that was cut off takes itself for the leader. */
function leaderOf(known: NodeId, members: ClusterView["members"]): NodeId | null {
  const leads = ({ id }: { readonly id: NodeId }): boolean => {
    // Members of etcd do not tell whom they follow: as long as they answer, they are taken to agree with this one.
    const followers = members.filter(({ isReachable, status }) =>
      status === null ? isReachable && id === known : status.leader === id,
    );
    return followers.length > members.length / 2;
  };
  return members.find((member) => member.isReachable && leads(member))?.id ?? null;
}
