// Handles messages from nodes whose term is lower than ours.

import { assertLeaderWasMember } from "./log-conflict.ts";
import { yieldToCandidate } from "./election.ts";
import { onStaleLeaderDeposed, onVoteRejected } from "./campaign-backoff.ts";
import { kindOf, MessageType, type Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { Role, type NodeId } from "./types.ts";

/** Responds to a message with a stale term if the sender needs to learn the current term. */
export function replyToStaleTerm(raft: Raft, message: Message): void {
  const { from } = message;
  switch (kindOf(message)) {
    case MessageType.App:
    case MessageType.Heartbeat:
      if (raft.role === Role.Leader) assertLeaderWasMember(raft, from);
      // Our term in the response makes the stale leader step down. The next election lets this node rejoin
      // too.
      if ((raft.options.checkQuorum || raft.isPreVoteOn) && mayReplyToStaleLeader(raft, from)) {
        raft.send(raft.messageTo(from, MessageType.AppResp));
        onStaleLeaderDeposed(raft, message);
      }
      return;
    case MessageType.PreVote: {
      const rejection = raft.messageTo(from, MessageType.PreVoteResp);
      rejection.reject = true;
      raft.send(rejection);
      onVoteRejected(raft, message);
      return;
    }
    case MessageType.Vote:
      onVoteRejected(raft, message);
      yieldToCandidate(raft, message);
      return;
    default:
  }
}

function mayReplyToStaleLeader({ options, compat }: Raft, id: NodeId): boolean {
  const { mayReplyToStaleLeader: isAllowed } = options;
  return isAllowed === null ? compat === "modern" : isAllowed(id);
}
