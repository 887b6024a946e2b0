// The decision tables of --initial-cluster-state auto: for a member without data, for the leader that it asks to
// add it, and for a member that was removed. All are pure.

import type { NodeId } from "@kv/raft";
import { compareNodeIds } from "@kv/raft/internal";
import { clusterId, newMember } from "../cluster/member.ts";
import { parseInitialCluster } from "../cluster/urls.ts";
import type { Member } from "../api/server-api.ts";
import type { EmptyReport, MemberReport } from "../cluster/peer-reports.ts";
import type { PeerProbe } from "../cluster/probe-peers.ts";
import { hasStarted } from "./decide-start.ts";

interface Wait {
  readonly action: "wait";
  readonly reason: string;
}

/** The next step of a member without data. */
export type AutoStep =
  | Wait
  | { readonly action: "renew-id" }
  | { readonly action: "request"; readonly leaderUrl: string; readonly clusterId: NodeId }
  | {
      readonly action: "propose" | "bootstrap" | "join";
      readonly clusterId: NodeId;
      readonly members: readonly Member[];
    };

const wait = (reason: string): Wait => ({ action: "wait", reason });

/** Decides from one probe for each peer URL that is listed or has otherwise become known. */
export function decideAuto(self: EmptyReport, probes: readonly PeerProbe[]): AutoStep {
  const running = probes.flatMap(({ peer, join }) =>
    join?.state === "member" ? [{ ...join, url: peer.peerUrls.join() }] : [],
  );
  if (running[0] === undefined) return decideBootstrap(self, probes);
  const leaders = running.filter(({ isLeader }) => isLeader);
  const [leader] = leaders;
  if (leaders.some(({ id }) => id !== leader?.id))
    return wait(`several peers are leaders: ${leaders.map(({ url }) => url).join(", ")}`);
  // If there is a leader, only its member list counts. Otherwise any peer's does, because the cluster may need this
  // member's vote to elect a leader.
  for (const report of leader === undefined ? running : [leader]) {
    const own = report.members.find(({ id }) => id === self.id);
    // If a member with this ID has already started, this disk was restored from a time before that start. It lacks that
    // member's votes, so it needs a new ID.
    if (own !== undefined) return hasStarted(own) ? { action: "renew-id" } : enter(report);
  }
  if (leader === undefined) return wait(`the cluster of ${running[0].url} has no reachable leader with auto`);
  return { action: "request", leaderUrl: leader.url, clusterId: leader.clusterId };
}

/**
 * Joins the cluster that a peer reports. If none of its members has started yet, this member bootstraps it instead, and
 * so writes the initial membership entries itself. The peer may have the only copy of them, and may lose its disk.
 */
function enter({ clusterId: id, members }: MemberReport): AutoStep {
  const isNew = !members.some(hasStarted) && clusterId(members.map((member) => member.id)) === id;
  return { action: isNew ? "bootstrap" : "join", clusterId: id, members };
}

/**
 * A member bootstraps only the cluster that every listed member has proposed. Otherwise a disk that is wiped
 * between the queries of two members would make them bootstrap different clusters.
 */
function decideBootstrap(self: EmptyReport, probes: readonly PeerProbe[]): AutoStep {
  const listed = parseInitialCluster(self.initialCluster);
  if (!listed.has(self.name)) return wait("this member is not listed, and no listed peer reports a cluster");
  if (listed.get(self.name)?.join() !== self.peerUrls.join())
    return wait("this member is listed at another peer URL, and no listed peer reports a cluster");
  const empty = probes.flatMap(({ join }) => (join?.state === "empty" ? [join] : []));
  const listedUrls = [...listed.values()].flat();
  for (const { peer, join, error } of probes) {
    const url = peer.peerUrls.join();
    if (join === null) return wait(`${url} runs etcd or an older kvd`);
    if (join !== undefined || empty.some(({ peerUrls }) => peerUrls.includes(url))) continue;
    const role = listedUrls.includes(url) ? "listed peer" : "member of an existing cluster";
    return wait(`cannot query the ${role} at ${url}: ${error}`);
  }
  const members: Member[] = [];
  const proposals: (NodeId | null)[] = [];
  for (const [name, urls] of listed) {
    const report = [self, ...empty].find((one) => one.name === name);
    if (report === undefined) return wait(`the peer at ${urls.join()} is not named ${name}`);
    if (report.initialCluster !== self.initialCluster)
      return wait(`${name} has a different --initial-cluster`);
    if (report.tokenHash !== self.tokenHash) return wait(`${name} has a different --initial-cluster-token`);
    members.push(newMember(report.id, urls, name));
    proposals.push(report.proposal);
  }
  const id = clusterId(members.map((member) => member.id));
  const action = proposals.every((proposal) => proposal === id) ? "bootstrap" : "propose";
  return { action, clusterId: id, members: members.toSorted((a, b) => compareNodeIds(a.id, b.id)) };
}

/** A member as its leader sees it. */
export interface MemberView extends Member {
  readonly isConnected: boolean;
  /** Whether it is a learner that awaits promotion and is connected or about to connect. */
  readonly isCatchingUp: boolean;
}

/** Decides whether a joiner is added now, and which member it replaces. */
export function decideAddition(
  joiner: Pick<EmptyReport, "name" | "peerUrls">,
  members: readonly MemberView[],
): Wait | { readonly action: "add"; readonly replaces: NodeId | null } {
  const previous = members.find(({ peerUrls }) => peerUrls.some((url) => joiner.peerUrls.includes(url)));
  const namesake = members.find((member) => member !== previous && member.name === joiner.name);
  if (namesake !== undefined)
    return wait(`member ${namesake.id} has this name, but the peer URL ${namesake.peerUrls.join()}`);
  // A member has no name until it has published one.
  if (previous !== undefined && previous.name !== "" && previous.name !== joiner.name)
    return wait(`member ${previous.id} has this peer URL, but the name ${previous.name}`);
  if (previous?.isConnected) return wait(`member ${previous.id} has this peer URL and is still connected`);
  const learner = members.find((member) => member !== previous && member.isCatchingUp);
  if (learner !== undefined) return wait(`learner ${learner.id} is joining first`);
  return { action: "add", replaces: previous?.id ?? null };
}

/**
 * Returns the member that the cluster expects in the place of a removed one. Returns null if the place is vacant,
 * because the operator then wants the member to stay out. A follower may lag, so without the leader all must agree.
 */
export function findSuccessor(
  removed: Pick<Member, "id" | "name" | "peerUrls">,
  reports: readonly MemberReport[],
): NodeId | null {
  const isSuccessor = ({ id, name, peerUrls }: Member): boolean =>
    id !== removed.id &&
    (name === removed.name || name === "") &&
    peerUrls.some((url) => removed.peerUrls.includes(url));
  const leaders = reports.filter(({ isLeader }) => isLeader);
  // A peer that still lists the removed member knows nothing about its successor.
  const informed = (leaders.length > 0 ? leaders : reports).filter(({ members }) =>
    members.every(({ id }) => id !== removed.id),
  );
  const successors = informed.map(({ members }) => members.find(isSuccessor));
  return successors.includes(undefined) ? null : (successors[0]?.id ?? null);
}
