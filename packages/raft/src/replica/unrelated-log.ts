// Reports a leader whose raft log contradicts this member's committed entries.
//
// `@kv/replica` keeps unrelated raft logs apart by the nonce of their first session. A cluster that was created again
// has a leader before it has that nonce, so raft's comparison of terms can be the first to detect the difference.

import { fatal } from "../assert.ts";
import type { RaftError } from "../errors.ts";
import type { Membership } from "./membership.ts";

/** Rewords raft's error for such a conflict, with members' names and a replica's procedures. Returns any other as it is. */
export function explainConflict(error: RaftError, id: string, { members }: Membership): RaftError {
  const { details } = error;
  if (!("ownTerm" in details)) return error;
  const leader = members.find(({ nodeId }) => nodeId === details.from)?.id ?? "its leader";
  return fatal(
    `${id} and ${leader} have unrelated raft logs, because members with empty or outdated directories elected a ` +
      "leader: replace this member, or stop all members and force a new cluster from the directory to keep",
    { details, cause: error },
  );
}
