// Decides when a cluster switches to format 3. A member of 1.5 stops at the format entry, so the switch waits until
// the latest session of every member has announced its support.
//
// A member that has never started has announced nothing. It does not delay the switch, because a new cluster would
// otherwise run without the rules of format 3 until its last member starts.

import { FORMAT, type Tables } from "./format.ts";

/** Whether a member should propose the format entry. */
export function isUpgradeDue(tables: Tables): boolean {
  const { membership, sessions } = tables;
  if (sessions.format === FORMAT || hasOlderMember(tables)) return false;
  const voters = membership.members.filter(({ isLearner }) => !isLearner);
  // If members of 1.5 are still opening their first sessions, the switch must not stop a quorum.
  return voters.filter(({ nodeId }) => sessions.byMember.has(nodeId)).length > voters.length / 2;
}

/** Whether a member may start to send commands. They wait for the switch, unless an older member prevents it. */
export function acceptsCommands(tables: Tables): boolean {
  return tables.sessions.format === FORMAT || hasOlderMember(tables);
}

function hasOlderMember({ sessions }: Tables): boolean {
  return sessions.byMember.values().some(({ format }) => format < FORMAT);
}
