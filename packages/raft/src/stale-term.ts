// What a node says to those who live in a former term.

import { refuseStranger } from "./contradiction.ts";
import { makeWay } from "./election.ts";
import { answeredLeader, refusedCandidate } from "./hold-back.ts";
import { kindOf, MessageType, type Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { Role, type NodeId } from "./types.ts";

/** Answers a message of a former term, if that helps its sender. */
export function answerFormerTerm(raft: Raft, message: Message): void {
  const { from } = message;
  switch (kindOf(message)) {
    case MessageType.App:
    case MessageType.Heartbeat:
      if (raft.role === Role.Leader) refuseStranger(raft, from);
      // The own term in the answer frees a leader that nobody follows any more, and this node with it.
      if ((raft.options.checkQuorum || raft.isPreVoteOn) && mayAnswerFormerLeader(raft, from)) {
        raft.send(raft.messageTo(from, MessageType.AppResp));
        answeredLeader(raft, message);
      }
      return;
    case MessageType.PreVote: {
      const refusal = raft.messageTo(from, MessageType.PreVoteResp);
      refusal.reject = true;
      raft.send(refusal);
      refusedCandidate(raft, message);
      return;
    }
    case MessageType.Vote:
      refusedCandidate(raft, message);
      makeWay(raft, message);
      return;
    default:
  }
}

function mayAnswerFormerLeader({ options, compat }: Raft, id: NodeId): boolean {
  const { mayAnswerFormerLeader: isAllowed } = options;
  return isAllowed === null ? compat === "modern" : isAllowed(id);
}
