// Transfers leadership: to a member with a given name, or away from a leader that stops.

import { RaftError } from "../errors.ts";
import type { RaftNode, WaitOptions } from "../node/index.ts";
import { Role } from "../types.ts";
import type { ReplicaMember } from "./interfaces.ts";
import type { Membership } from "./membership.ts";

/** See `Replica.transferLeader`. `membership` must be current. */
export async function transferByName(
  node: RaftNode,
  membership: Membership,
  id: string,
  options: WaitOptions,
): Promise<void> {
  const member = membership.named(id);
  if (member === undefined) throw new RaftError("E_CONFIG", `${id} is not a member`);
  if (member.isLearner) throw new RaftError("E_UNAVAILABLE", `${id} cannot lead: it is a learner`);
  try {
    await node.transferLeader(member.nodeId, options);
  } catch (cause) {
    if (!(cause instanceof RaftError) || cause.code !== "E_UNAVAILABLE") throw cause;
    // The node's message has raft IDs instead of names.
    throw new RaftError("E_UNAVAILABLE", `${id} did not become the leader`, { cause });
  }
}

/** If `node` leads, transfers to the most up-to-date voter. This spares the cluster an election timeout. */
export async function maybeStepDown(
  node: RaftNode,
  { members }: Membership,
  options: WaitOptions,
): Promise<void> {
  const followers = members.filter(({ nodeId, isLearner }) => nodeId !== node.id && !isLearner);
  if (node.role !== Role.Leader || followers.length === 0) return;
  try {
    // Commit an empty entry first. In an idle cluster, a member that is down is as up to date as the others.
    await node.propose(new Uint8Array(), options);
    const { progress } = node.status();
    const matchOf = ({ nodeId }: ReplicaMember): number => progress?.[nodeId]?.match ?? 0;
    const [transferee] = followers.toSorted((a, b) => matchOf(b) - matchOf(a));
    if (progress !== null) await node.transferLeader(transferee!.nodeId, options);
  } catch (error) {
    // There is no quorum, or the transferee has just failed. The remaining members hold an election instead.
    if (!(error instanceof RaftError)) throw error;
  }
}
