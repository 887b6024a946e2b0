// Routes the transport's reports about forwarded proposals to the components that retry them.

import { EntryType, type NodeId } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import type { RaftReceiver } from "@kv/rafthttp";
import type { ConfChangeProposer } from "../cluster/conf-change-proposer.ts";
import type { Proposals } from "../requests/proposals.ts";

export interface ForwardedProposalsDeps {
  readonly proposals: Pick<Proposals, "returned" | "sentOutOfOrder" | "onLeaderReconnected">;
  readonly membership: Pick<ConfChangeProposer, "returned">;
  readonly leader: () => NodeId;
  /** Runs the callback in a later event-loop iteration. Nothing can be proposed from inside raft's loop. */
  readonly defer: (callback: () => void) => void;
}

/** Returns the `RaftReceiver` methods that concern proposals. */
export function forwardedProposals({
  proposals,
  membership,
  leader,
  defer,
}: ForwardedProposalsDeps): Pick<RaftReceiver, "proposalKept" | "proposalPosted" | "streamOpened"> {
  return {
    proposalKept({ entries }) {
      for (const { type, data } of entries) {
        if (data === null || data.length === 0) continue;
        if (type === EntryType.Normal) proposals.returned([data]);
        else if (type === EntryType.ConfChange) membership.returned([decodeConfChange(data)]);
      }
    },
    proposalPosted({ entries }) {
      for (const { data } of entries) if (data !== null) proposals.sentOutOfOrder(data);
    },
    streamOpened(id) {
      if (id === leader()) defer(() => proposals.onLeaderReconnected());
    },
  };
}
