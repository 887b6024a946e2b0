// Summarizes cluster health: what is wrong, whether writes work, and how many failures it tolerates.

import { age, count } from "../parts/format.ts";
import { memberName, type ClusterView, type MemberView, type QuorumFault } from "./view.ts";

/** `healthy` needs no action, `warn` needs attention, and `down` means that writes fail. */
export interface Health {
  readonly state: "healthy" | "warn" | "down";
  readonly title: string;
  readonly detail: string;
}

/** The words that follow one name, and several names. */
const FAULT_TEXTS: Readonly<Record<QuorumFault, readonly [string, string]>> = {
  unreachable: ["is unreachable", "are unreachable"],
  "disk stalled": ["has a stalled disk", "have stalled disks"],
  "snapshot stalled": ["has a stalled snapshot", "have stalled snapshots"],
  lagging: ["is lagging", "are lagging"],
};

/** This member cannot distinguish a failed majority from a network partition. */
const CUT_OFF =
  " This member may be partitioned from a working majority. Check the other members' consoles before restarting them.";

/** British English has no comma before "and". */
const LIST = new Intl.ListFormat("en-GB");

export function healthOf(cluster: ClusterView): Health {
  const { leader } = cluster;
  const members = cluster.members.filter(({ isLearner }) => isLearner !== true);
  const quorum = Math.floor(members.length / 2) + 1;
  const faults = describeFaults(members);
  const spare = members.filter(({ quorumFault }) => quorumFault === null).length - quorum;

  if (spare < 0) {
    const unreachable = members.filter(
      ({ quorumFault, name }) => quorumFault === "unreachable" && name !== "",
    );
    return {
      state: "down",
      title: faults,
      detail: `No quorum: writes fail until ${quorum} of ${members.length} members are connected and save them. Reads may be stale.${unreachable.length >= quorum ? CUT_OFF : ""}`,
    };
  }
  if (leader === null) {
    return {
      state: "down",
      title: "No leader",
      detail: "Writes are unavailable until the leader election completes.",
    };
  }
  const head = members.find(({ id }) => id === leader);
  const name = head === undefined ? leader : memberName(head);
  const margin = spare > 0 ? `Tolerates ${count(spare, "more failure")}.` : "One more failure loses quorum.";
  const degraded = `Leader: ${name}. Writes are available. ${margin}`;
  if (faults !== "") return { state: "warn", title: faults, detail: degraded };
  const learner = cluster.members.find(({ quorumFault }) => quorumFault !== null);
  if (learner !== undefined) {
    const title = `Learner ${memberName(learner)} ${FAULT_TEXTS[learner.quorumFault!][0]}`;
    return { state: "warn", title, detail: degraded };
  }
  const leadingMs = head?.status?.leadingMs ?? null;
  const leads =
    leadingMs === null ? `Leader: ${name}.` : `Leader: ${name} (for ${age(Math.max(1_000, leadingMs))}).`;
  if (members.length === 1) {
    return {
      state: "healthy",
      title: "Healthy: 1 of 1 member",
      detail: "Data is not replicated. If this member fails, the cluster is unavailable.",
    };
  }
  return {
    state: "healthy",
    title: `Healthy: ${members.length} of ${members.length} members`,
    detail: `${leads} ${spare > 0 ? `Tolerates ${count(spare, "failure")}.` : "Any failure loses quorum."}`,
  };
}

/** Names the members that do not count toward quorum, with the reasons. Returns "" if all count. */
export function describeFaults(members: readonly MemberView[]): string {
  const started = members.filter(({ name }) => name !== "");
  const phrases = Object.entries(FAULT_TEXTS).flatMap(([fault, [one, many]]) => {
    const names = started.filter(({ quorumFault }) => quorumFault === fault).map(memberName);
    return names.length === 0 ? [] : `${LIST.format(names)} ${names.length === 1 ? one : many}`;
  });
  if (phrases.length > 0) return phrases.join("; ");
  const unstartedCount = members.filter(({ quorumFault }) => quorumFault !== null).length;
  if (unstartedCount === 0) return "";
  return unstartedCount === 1
    ? "A new member has not started yet"
    : `${unstartedCount} new members have not started yet`;
}
