// The state of a cluster in words: what is wrong, whether writes work, and what more may happen.

import { age, count } from "../parts/words.ts";
import { behindOf, memberName, type ClusterView } from "./view.ts";

/** `well`: nothing to do; `warn`: somebody should look; `down`: no write succeeds. */
export interface Verdict {
  readonly state: "well" | "warn" | "down";
  readonly title: string;
  readonly detail: string;
}

/** A member that is this far behind does not catch up in a moment. */
const BEHIND_ENTRIES = 1_000;

/** Enough others to lead without this member look the same from here whether they are gone or out of reach. */
const CUT_OFF =
  " Perhaps only this member is cut off, and the others go on: look at their page before you restart them.";

export function verdictOn(cluster: ClusterView): Verdict {
  const { leader } = cluster;
  const members = cluster.members.filter(({ isLearner }) => isLearner !== true);
  const quorum = Math.floor(members.length / 2) + 1;
  const away = members.filter(({ isReachable, name }) => !isReachable && name !== "");
  const unborn = members.filter(({ isReachable, name }) => !isReachable && name === "");
  const answering = members.length - away.length - unborn.length;
  const missing = describeMissing(away.map(memberName), unborn.length);

  if (leader === null) {
    return answering < quorum
      ? {
          state: "down",
          title: missing === "" ? "Too few members answer" : missing,
          detail: `No write succeeds here until ${quorum} of ${members.length} members reach each other. Reads still work, but may be old.${away.length >= quorum ? CUT_OFF : ""}`,
        }
      : {
          state: "down",
          title: "No member leads",
          detail: "The members are choosing a leader. No write succeeds until then.",
        };
  }
  const head = members.find(({ id }) => id === leader);
  const name = head === undefined ? leader : memberName(head);
  const spare = answering - quorum;
  if (missing !== "") {
    return { state: "warn", title: missing, detail: `${name} leads and writes work. ${further(spare)}` };
  }
  const learner = cluster.members.find(({ isLearner }) => isLearner === true);
  if (learner !== undefined) {
    return {
      state: "warn",
      title: `${memberName(learner)} has no vote`,
      detail: `It is a learner of etcd 3: remove it and add it anew. ${name} leads and writes work. ${further(spare)}`,
    };
  }
  const slow = members.find(({ id }) => (behindOf(cluster, id) ?? 0) > BEHIND_ENTRIES);
  if (slow !== undefined) {
    const behind = count(behindOf(cluster, slow.id) ?? 0, "entry", "entries");
    return {
      state: "warn",
      title: `${memberName(slow)} is behind by ${behind}`,
      detail: `${name} leads and writes work. Until it has caught up, it does not replace another one.`,
    };
  }
  const leadingMs = head?.status?.leadingMs ?? null;
  const leads =
    leadingMs === null ? `${name} leads.` : `${name} has led for ${age(Math.max(1_000, leadingMs))}.`;
  if (members.length === 1) {
    return {
      state: "well",
      title: "The only member is well",
      detail: "Nothing is replicated: when it fails, nobody answers.",
    };
  }
  return {
    state: "well",
    title: members.length === 2 ? "Both members are well" : `All ${members.length} members are well`,
    detail: `${leads} ${mayFail(spare)}`,
  };
}

function describeMissing(away: readonly string[], unbornCount: number): string {
  if (away.length > 0) return `${list(away)} ${away.length === 1 ? "does" : "do"} not answer`;
  if (unbornCount === 0) return "";
  return unbornCount === 1
    ? "A new member has not started yet"
    : `${unbornCount} new members have not started yet`;
}

function list(names: readonly string[]): string {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

function further(spare: number): string {
  if (spare <= 0) return "No further member may fail.";
  return spare === 1 ? "One more may fail." : `${spare} more may fail.`;
}

function mayFail(spare: number): string {
  if (spare <= 0) return "None of them may fail: they need each other.";
  return spare === 1 ? "One may fail and nobody would notice." : `${spare} may fail and nobody would notice.`;
}
