// Routes the transport's reports about forwarded proposals to the components that retry them.

import { EntryType, type ConfChange, type NodeId } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import type { RaftReceiver } from "./receiver.ts";

/** The components that retry a member's proposals. */
export interface ForwardedProposalsDeps {
  readonly proposals: {
    /** Takes back proposals that were not sent. */
    returned(data: readonly Uint8Array[]): void;
    /** Records that a proposal may reach the leader after later ones. */
    sentOutOfOrder?(data: Uint8Array): void;
    /** Handles a new connection to the leader. Proposals on the previous one may have been lost. */
    onLeaderReconnected(): void;
  };
  readonly membership?: {
    /** Takes back configuration changes that were not sent. */
    returned(changes: readonly ConfChange[]): void;
  };
  /** Returns the ID of the current leader. */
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
        else if (type === EntryType.ConfChange) membership?.returned([decodeConfChange(data)]);
      }
    },
    proposalPosted({ entries }) {
      for (const { data } of entries) if (data !== null) proposals.sentOutOfOrder?.(data);
    },
    streamOpened(id) {
      if (id === leader()) defer(() => proposals.onLeaderReconnected());
    },
  };
}
