// Warns before a membership change that would lose quorum, based on which members are reachable from this
// host and count toward quorum. A cluster without quorum can neither accept writes nor undo the change.

import type { Member } from "@kv/client";
import { isDeadline } from "../errors/format-error.ts";
import type { Session } from "../connection/session.ts";
import { surveyMembers } from "./quorum-survey.ts";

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
  const { voters, working } = await countVoters(session, others);
  if (working === 0 || working >= majorityOf(voters)) return "";
  const reached = `Only ${working} of the ${voters} other members can be reached from here and save writes`;
  return `${reached}, so the cluster would lose quorum. `;
}

/** Returns a warning if adding a member would lose quorum because another member is down, or "" otherwise. */
export async function additionWarning(session: Session, members: readonly Member[]): Promise<string> {
  const { voters, working } = await countVoters(session, members);
  const isKnown = working > 0 && working < voters;
  if (!isKnown || working >= majorityOf(voters + 1)) return "";
  return (
    `Only ${working} of the ${voters} members can be reached from here and save writes. ` +
    "Adding a member loses quorum until it starts; remove the failed member first. "
  );
}

function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * Counts the members that are not learners, and the working ones among them. 0 means unknown: the cluster is
 * reached indirectly, or --total-timeout expired. A failed probe must not fail the membership change.
 */
async function countVoters(
  { client, signal }: Session,
  members: readonly Member[],
): Promise<{ readonly voters: number; readonly working: number }> {
  try {
    const { members: healths, details } = await surveyMembers(client, members, { signal });
    const learners = new Set(details?.filter(({ isLearner }) => isLearner).map(({ id }) => id));
    const voters = healths.filter(({ member }) => !learners.has(member.id));
    const working = voters.filter(
      ({ state, quorumFault }) => state !== "unreachable" && quorumFault === null,
    );
    return { voters: voters.length, working: working.length };
  } catch (error) {
    if (isDeadline(error)) return { voters: 0, working: 0 };
    throw error;
  }
}
