// Summarizes cluster health: what is wrong, whether writes work, and how many failures it tolerates.

import { age, count } from "../parts/format.ts";
import { lagOf, memberName, type ClusterView } from "./view.ts";

/** `healthy` needs no action, `warn` needs attention, and `down` means that writes fail. */
export interface Health {
  readonly state: "healthy" | "warn" | "down";
  readonly title: string;
  readonly detail: string;
}

/** A member is reported as lagging above this many entries. */
const LAG_WARNING_ENTRIES = 1_000;

/** This member cannot distinguish a failed majority from a network partition. */
const CUT_OFF =
  " This member may be partitioned from a working majority. Check the other members' consoles before restarting them.";

/** British English has no comma before "and". */
const LIST = new Intl.ListFormat("en-GB");

export function healthOf(cluster: ClusterView): Health {
  const { leader } = cluster;
  const members = cluster.members.filter(({ isLearner }) => isLearner !== true);
  const quorum = Math.floor(members.length / 2) + 1;
  const unreachable = members.filter(({ isReachable, name }) => !isReachable && name !== "");
  const unstarted = members.filter(({ isReachable, name }) => !isReachable && name === "");
  const reachableCount = members.length - unreachable.length - unstarted.length;
  const missing = describeMissing(unreachable.map(memberName), unstarted.length);

  if (leader === null) {
    return reachableCount < quorum
      ? {
          state: "down",
          title: missing === "" ? "No quorum" : missing,
          detail: `No quorum: writes fail until ${quorum} of ${members.length} members are connected. Reads may be stale.${unreachable.length >= quorum ? CUT_OFF : ""}`,
        }
      : {
          state: "down",
          title: "No leader",
          detail: "Writes are unavailable until the leader election completes.",
        };
  }
  const head = members.find(({ id }) => id === leader);
  const name = head === undefined ? leader : memberName(head);
  const spare = reachableCount - quorum;
  const margin = spare > 0 ? `Tolerates ${count(spare, "more failure")}.` : "One more failure loses quorum.";
  const degraded = `Leader: ${name}. Writes are available. ${margin}`;
  if (missing !== "") return { state: "warn", title: missing, detail: degraded };
  const learner = cluster.members.find(({ isLearner, isReachable }) => isLearner === true && !isReachable);
  if (learner !== undefined)
    return { state: "warn", title: `Learner ${memberName(learner)} is unreachable`, detail: degraded };
  const slow = members.find(({ id }) => (lagOf(cluster, id) ?? 0) > LAG_WARNING_ENTRIES);
  if (slow !== undefined) {
    const lag = count(lagOf(cluster, slow.id) ?? 0, "entry", "entries");
    return {
      state: "warn",
      title: `${memberName(slow)} lags by ${lag}`,
      detail: `Leader: ${name}. A lagging member adds no fault tolerance until it catches up.`,
    };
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

function describeMissing(unreachable: readonly string[], unstartedCount: number): string {
  if (unreachable.length > 0)
    return `${LIST.format(unreachable)} ${unreachable.length === 1 ? "is" : "are"} unreachable`;
  if (unstartedCount === 0) return "";
  return unstartedCount === 1
    ? "A new member has not started yet"
    : `${unstartedCount} new members have not started yet`;
}
