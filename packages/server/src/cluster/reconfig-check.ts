// Rejects membership changes before they are proposed: any that leaves no voter and, with the strict
// checks, any that leaves too few voters that have started or that count toward quorum.

import type { NodeId } from "@kv/raft";
import { MemberError, type Member } from "../api/server-api.ts";
import type { QuorumFault } from "../api/status-api.ts";

/** The members that do not count toward quorum. */
type Faults = ReadonlyMap<NodeId, QuorumFault>;

const FAULT_TEXTS: Readonly<Record<QuorumFault, string>> = {
  unreachable: "is unreachable",
  lagging: "is lagging",
  "disk stalled": "has a stalled disk",
  "snapshot stalled": "has a stalled snapshot",
};

const LOOPBACK_URL = /^https?:\/\/(?:localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\]):/i;

/** A change that would make the quorum depend on a member with a `QuorumFault`. Clients receive the message. */
export class QuorumLossError extends MemberError {
  /** The error that the v3 API reports instead. */
  readonly kind: "unhealthy" | "not-enough-started" | "learner-not-ready";

  constructor(kind: QuorumLossError["kind"], reason: string) {
    super("E_NOT_ENOUGH_STARTED", `etcdserver: ${reason}`);
    this.kind = kind;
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

/** Checks that `needed` voters count toward quorum, before an addition raises the quorum. @throws {QuorumLossError} */
export function checkFaultsBeforeAdd(voters: readonly Member[], needed: number, faults: Faults): void {
  if (voters.length - faults.size >= needed) return;
  throw new QuorumLossError("unhealthy", `cannot add a voter: ${describeFaults(voters, faults)}`);
}

/**
 * Checks that a second voter could reach the first, which advertises localhost by default. Otherwise the cluster
 * loses quorum, and cannot undo the addition.
 *
 * @throws {MemberError} `E_NO_PEER_URL`
 */
export function checkReachableFrom(peerUrls: readonly string[], voters: readonly Member[]): void {
  const isLoopbackOnly = voters.length === 1 && voters[0]!.peerUrls.every((url) => LOOPBACK_URL.test(url));
  if (!isLoopbackOnly || peerUrls.some((url) => LOOPBACK_URL.test(url))) return;
  throw new MemberError(
    "E_NO_PEER_URL",
    "kv: the only voter has a loopback peer URL: update it first, or add a learner",
  );
}

/**
 * Checks that no other learner has yet to start. etcdctl prints the same empty name for all unstarted members, and
 * a member cannot join with such a list.
 *
 * @throws {MemberError} `E_BAD_CONTEXT`
 */
export function checkLearnersStarted(
  peerUrls: readonly string[],
  members: readonly Member[],
  learners: readonly NodeId[],
): void {
  if (isDuplicate(peerUrls, members)) return;
  if (members.every((one) => isStarted(one) || !learners.includes(one.id))) return;
  throw new MemberError("E_BAD_CONTEXT", "etcdserver: too many learner members in cluster");
}

/** Whether an addition gets its own error when it is applied, from which installers recognize a repeated call. */
export function isDuplicate(peerUrls: readonly string[], members: readonly Member[]): boolean {
  return members.some((one) => one.peerUrls.some((url) => peerUrls.includes(url)));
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

/** Checks that a quorum of the voters that remain after a removal has no fault. @throws {QuorumLossError} */
export function checkFaultsAfterRemove(remaining: readonly Member[], faults: Faults): void {
  if (remaining.length === 0) throw new QuorumLossError("not-enough-started", "cannot remove the only voter");
  if (remaining.filter(({ id }) => !faults.has(id)).length >= quorumOf(remaining.length)) return;
  const kind =
    remaining.filter(isStarted).length < quorumOf(remaining.length) ? "not-enough-started" : "unhealthy";
  throw new QuorumLossError(kind, `removal would cause quorum loss: ${describeFaults(remaining, faults)}`);
}

function describeFaults(members: readonly Member[], faults: Faults): string {
  return members
    .filter(({ id }) => faults.has(id))
    .map((member) => `${describeMember(member)} ${describeFault(faults.get(member.id)!)}`)
    .join(", ");
}

/** Returns the words that follow a member's name in an error message. */
export function describeFault(fault: QuorumFault): string {
  return FAULT_TEXTS[fault];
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
