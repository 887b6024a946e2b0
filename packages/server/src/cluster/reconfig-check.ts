// Rejects membership changes before they are proposed: any that leaves no voter and, with the strict
// checks, any that leaves too few started or connected voters for a quorum.

import type { NodeId } from "@kv/raft";
import { MemberError, type Member } from "../api/server-api.ts";

/** A change that would make the quorum depend on a disconnected member. Clients receive the message. */
export class QuorumLossError extends MemberError {
  constructor(reason: string) {
    super("E_NOT_ENOUGH_STARTED", `etcdserver: ${reason}`);
  }
}

/** Rejects a malformed member ID, such as a name or `undefined`. @throws {MemberError} `E_ID_NOT_FOUND` */
export function checkMemberId(id: unknown): void {
  if (typeof id === "string" && /^[1-9a-f][0-9a-f]{0,15}$/.test(id)) return;
  throw new MemberError("E_ID_NOT_FOUND", "etcdserver: ID not found");
}

/**
 * Checks an addition. The new member counts towards the quorum immediately, before it has started.
 *
 * @throws {MemberError} `E_NOT_ENOUGH_STARTED`
 */
export function checkQuorumAfterAdd(members: readonly Member[], learners: readonly NodeId[]): void {
  const voters = members.filter((member) => !learners.includes(member.id));
  const startedCount = voters.filter(isStarted).length;
  const memberCount = voters.length + 1;
  // A single-member cluster could never grow otherwise.
  if (startedCount === 1 && memberCount === 2) return;
  if (startedCount < quorumOf(memberCount)) throw tooFewStarted();
}

/** Checks that a quorum of started members remains. @throws {MemberError} `E_NOT_ENOUGH_STARTED` */
export function checkQuorumAfterRemove(
  members: readonly Member[],
  learners: readonly NodeId[],
  id: NodeId,
): void {
  const remaining = members.filter((member) => member.id !== id && !learners.includes(member.id));
  if (remaining.filter(isStarted).length < quorumOf(remaining.length)) throw tooFewStarted();
}

/** Checks that a quorum of the voters that remain after a removal is connected. @throws {QuorumLossError} */
export function checkConnectedQuorum(remaining: readonly Member[], connected: ReadonlySet<NodeId>): void {
  if (remaining.length === 0) throw new QuorumLossError("cannot remove the only voter");
  const missing = remaining.filter(({ id }) => !connected.has(id));
  if (remaining.length - missing.length >= quorumOf(remaining.length)) return;
  const names = missing.map(describeMember).join(", ");
  throw new QuorumLossError(`removal would cause quorum loss; disconnected or lagging: ${names}`);
}

/** Identifies a member in an error message, by its peer URLs if it has no name yet. */
export function describeMember({ id, name, peerUrls }: Member): string {
  return `${id} (${name || peerUrls.join(",")})`;
}

/** Checks that not only learners remain, regardless of the flag. @throws {MemberError} `E_LAST_VOTER` */
export function checkVoterAfterRemove(
  members: readonly Member[],
  learners: readonly NodeId[],
  id: NodeId,
): void {
  const remaining = members.filter((member) => member.id !== id);
  if (remaining.length === 0 || remaining.length === members.length) return;
  if (!remaining.every((member) => learners.includes(member.id))) return;
  const hint = "remove and re-add it first";
  throw new MemberError(
    "E_LAST_VOTER",
    `etcdserver: only a learner would be left, which has no vote: ${hint}`,
  );
}

/** A member publishes its name when it starts. */
function isStarted(member: Member): boolean {
  return member.name !== "";
}

/** Returns the size of a majority. */
export function quorumOf(memberCount: number): number {
  return Math.floor(memberCount / 2) + 1;
}

function tooFewStarted(): MemberError {
  return new MemberError(
    "E_NOT_ENOUGH_STARTED",
    "etcdserver: re-configuration failed due to not enough started members",
  );
}
