// Transfers leadership and explains failed transfers.

import { RaftError } from "../errors.ts";
import type { RawNode } from "../raw-node.ts";
import { NONE, Role, type NodeId } from "../types.ts";
import { Waiter, type WaitOptions } from "./waiter.ts";
import type { Parts } from "./wiring.ts";

/** Resolves when `to` is the leader. @throws {RaftError} see `RaftNode.transferLeader`. */
export async function transferLeader(
  { raft, reporter, loop, clock }: Parts,
  to: NodeId,
  options: WaitOptions,
): Promise<void> {
  if (raft.lead === to) return;
  const error = validateTransfer(raft, to);
  if (error !== null) throw error;
  const waiter = new Waiter<void>(clock, options, () =>
    unavailable(`timed out before ${to} became leader: ${reasonOf(raft, to)}`),
  );
  const undo = [
    reporter.events.on("leader", ({ lead }) => {
      if (lead === to) waiter.resolve();
    }),
    reporter.events.on("error", (cause) => waiter.reject(cause)),
  ];
  loop.input(() => raft.transferLeader(to));
  try {
    await waiter.promise;
  } finally {
    for (const remove of undo) remove();
  }
}

/** Returns an error if a transfer to `to` cannot start. Only the leader can check the transferee. */
function validateTransfer(raft: RawNode, to: NodeId): RaftError | null {
  const isSupported = raft.role === Role.Leader ? raft.supportsTransfer(to) : raft.compat === "modern";
  if (!isSupported) return unavailable("etcd 2.x members do not support leadership transfer");
  if (raft.role !== Role.Leader || raft.confState.voters.includes(to)) return null;
  const isLearner = raft.confState.learners.includes(to);
  return unavailable(`${to} cannot lead: it is ${isLearner ? "a learner" : "not a member"}`);
}

/** Returns the likely cause of a timeout. */
function reasonOf(raft: RawNode, to: NodeId): string {
  if (raft.lead === NONE) return "there is no leader";
  const { progress, lastIndex } = raft.status();
  const peer = progress?.[to];
  if (peer === undefined) return `the leader is ${raft.lead}`;
  if (!peer.recentActive) return "it is not responding";
  if (peer.match < lastIndex) return `it has replicated up to index ${peer.match} of ${lastIndex}`;
  return "it did not win the election";
}

function unavailable(message: string): RaftError {
  return new RaftError("E_UNAVAILABLE", message);
}
