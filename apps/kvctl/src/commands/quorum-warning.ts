// Warns before a membership change that would lose quorum, based on which members are reachable from this
// host. A cluster without quorum can neither accept writes nor undo the change.

import type { Member } from "@kv/client";
import { isDeadline } from "../cli/format-error.ts";
import type { Session } from "../connection/session.ts";

/** Returns a warning to prepend to the removal prompt, or "" if removing `gone` looks safe. */
export async function removalWarning(
  session: Session,
  members: readonly Member[],
  gone: Member,
): Promise<string> {
  const others = members.filter(({ id }) => id !== gone.id);
  // A gateway has no peer URLs and cannot be removed.
  if (others.length === 0 && gone.peerURLs.length > 0) {
    return "This is the only member; removing it shuts down the cluster. ";
  }
  const reachable = await countReachable(session, others);
  if (reachable === 0 || reachable >= majorityOf(others.length)) return "";
  const reached = `Only ${reachable} of the ${others.length} other members can be reached from here`;
  return `${reached}, so the cluster would lose quorum. `;
}

/** Returns a warning if adding a member would lose quorum because another member is down, or "" otherwise. */
export async function additionWarning(session: Session, members: readonly Member[]): Promise<string> {
  const reachable = await countReachable(session, members);
  const isKnown = reachable > 0 && reachable < members.length;
  if (!isKnown || reachable >= majorityOf(members.length + 1)) return "";
  return (
    `Only ${reachable} of the ${members.length} members can be reached from here. Adding a member loses quorum ` +
    "until it starts; remove the failed member first. "
  );
}

function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * Counts the reachable members. 0 means unknown: the cluster is reached indirectly, or --total-timeout
 * expired. A failed probe must not fail the membership change.
 */
async function countReachable({ client, signal }: Session, members: readonly Member[]): Promise<number> {
  const { probeMembers } = await import("./member-health.ts");
  try {
    const healths = await probeMembers(client, members, { signal, now: () => performance.now() });
    return healths.filter(({ state }) => state !== "unreachable").length;
  } catch (error) {
    if (isDeadline(error)) return 0;
    throw error;
  }
}
