// Logs applied membership changes and updates the peer connections.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { Member } from "../../api/server-api.ts";
import type { MembershipObserver } from "../../apply/applier.ts";
import type { Peers } from "./peers.ts";

export interface MembershipObserverDeps {
  readonly logger: Logger;
  readonly peers: () => Pick<Peers, "add" | "update">;
  /** Whether WAL replay has finished. Replayed changes are not logged. */
  readonly isLive: () => boolean;
  readonly onRemoved: (id: NodeId) => void;
}

/** Returns the applier's membership observer. */
export function membershipObserver({
  logger,
  peers,
  isLive,
  onRemoved,
}: MembershipObserverDeps): MembershipObserver {
  const log = (what: string, { id, name, peerUrls }: Member): void => {
    if (!isLive()) return;
    logger.notice(what, { member: name === "" ? id : `${name} (${id})`, at: peerUrls.join(" ") });
  };
  return {
    memberAdded(member) {
      log("added member", member);
      peers().add(member);
    },
    memberUpdated(member) {
      log("updated member peer URLs", member);
      peers().update(member);
    },
    memberRemoved(id, member) {
      if (member !== null) log("removed member", member);
      onRemoved(id);
    },
  };
}
