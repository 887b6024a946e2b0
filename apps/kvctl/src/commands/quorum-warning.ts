// What a change of members does to the majority, as far as that can be seen from here: for people who are about to make
// one. A cluster that has lost it can neither be written to nor take the change back.

import type { Member } from "@kv/client";
import { isDeadline } from "../failure.ts";
import type { Session } from "../session.ts";

/** A sentence for the question; empty when nothing speaks against removing `gone`. */
export async function warnOfRemoval(
  session: Session,
  members: readonly Member[],
  gone: Member,
): Promise<string> {
  const others = members.filter(({ id }) => id !== gone.id);
  // A gateway has no peer URLs, and cannot be removed.
  if (others.length === 0 && gone.peerURLs.length > 0) {
    return "It is the only member: this ends the cluster. ";
  }
  const answering = await countAnswering(session, others);
  if (answering === 0 || answering >= majorityOf(others.length)) return "";
  const reached = `Only ${answering} of the ${others.length} other members can be reached from here`;
  return `${reached}, and without a majority nothing can be written. `;
}

/** The same for adding one while another is away, which has to be removed first; empty when all answer. */
export async function warnOfAddition(session: Session, members: readonly Member[]): Promise<string> {
  const answering = await countAnswering(session, members);
  const isKnown = answering > 0 && answering < members.length;
  if (!isKnown || answering >= majorityOf(members.length + 1)) return "";
  return (
    `Only ${answering} of the ${members.length} members can be reached from here. With one more, nothing can be written ` +
    "until that one runs: remove the one that is gone first. "
  );
}

function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * 0: nothing is known of the members. Somebody has led us to the cluster by a way of their own, or it took longer than
 * --total-timeout: a warning is no reason for a change to fail.
 */
async function countAnswering({ client, signal }: Session, members: readonly Member[]): Promise<number> {
  const { askMembers } = await import("../member-health.ts");
  try {
    const healths = await askMembers(client, members, { signal, now: () => performance.now() });
    return healths.filter(({ state }) => state !== "unreachable").length;
  } catch (error) {
    if (isDeadline(error)) return 0;
    throw error;
  }
}
