// Changes of membership as the log brings them: told to people, and to the connections.

import type { NodeId } from "@kv/raft";
import type { Logger } from "../logger.ts";
import type { Member } from "../server-api.ts";
import type { MembershipObserver } from "./applier.ts";
import type { Peers } from "./peers.ts";

export interface MembershipNewsDeps {
  readonly logger: Logger;
  readonly peers: () => Pick<Peers, "add" | "update">;
  /** Whether changes are new: those from before the start are replayed. */
  readonly isLive: () => boolean;
  readonly onRemoved: (id: NodeId) => void;
}

/** What the applier tells of members. */
export function membershipNews({ logger, peers, isLive, onRemoved }: MembershipNewsDeps): MembershipObserver {
  const tell = (what: string, { id, name, peerUrls }: Member): void => {
    if (!isLive()) return;
    logger.notice(what, { member: name === "" ? id : `${name} (${id})`, at: peerUrls.join(" ") });
  };
  return {
    memberAdded(member) {
      tell("a member was added", member);
      peers().add(member);
    },
    memberUpdated(member) {
      tell("a member has other peer URLs", member);
      peers().update(member);
    },
    memberRemoved(id, member) {
      if (member !== null) tell("a member was removed", member);
      onRemoved(id);
    },
  };
}
