// Changes the membership from any member. A change is forwarded to the leader and resent until it has taken
// effect, which is safe because `Membership` rejects duplicates. The leader promotes learners by itself.

import { RaftError } from "../errors.ts";
import type { Clock, RaftNode, WaitOptions } from "../node/index.ts";
import { unknownOutcome } from "../node/proposal.ts";
import { startDeadline, Waiter } from "../node/waiter.ts";
import { ConfChangeType, Role, type ConfChange, type NodeId } from "../types.ts";
import type { MemberRecord, ReplicaMember } from "./interfaces.ts";
import { memberContext, type Membership } from "./membership.ts";

export interface MemberChangesOptions {
  readonly node: RaftNode;
  readonly clock: Clock;
  readonly membership: () => Membership;
  readonly hasStarted: (nodeId: NodeId) => boolean;
  readonly isReachable: (member: ReplicaMember) => Promise<boolean>;
  readonly resendMs: number;
}

interface PendingChange {
  readonly change: ConfChange;
  /** Returns true once the change has taken effect, or the reason why it never will. */
  readonly check: (membership: Membership) => boolean | string;
  readonly waiter: Waiter<void>;
  dueMs: number;
}

/** The pending membership changes of one member. */
export class MemberChanges {
  readonly #options: MemberChangesOptions;
  readonly #pending = new Set<PendingChange>();
  readonly #removing = new Set<NodeId>();
  readonly #promoting = new Set<NodeId>();

  constructor(options: MemberChangesOptions) {
    this.#options = options;
  }

  /** See `ReplicaDriver.addMember`. */
  async add(member: MemberRecord, options: WaitOptions): Promise<void> {
    const { id, nodeId } = member;
    const remaining = await this.#catchUp(options);
    const previous = this.#options.membership().named(id);
    // A learner that has never started is left from a failed join, for example with a wrong address.
    if (
      previous?.isLearner === true &&
      previous.nodeId !== nodeId &&
      !this.#options.hasStarted(previous.nodeId)
    )
      await this.#remove(previous, remaining());
    const change = { id: nodeId, type: ConfChangeType.AddLearner, nodeId, context: memberContext(member) };
    await this.#run(change, remaining(), (membership) => {
      const named = membership.named(id);
      if (named !== undefined) return named.nodeId === nodeId || `${id} is already a member: remove it first`;
      const isUsed = membership.removed.has(nodeId) || membership.get(nodeId) !== undefined;
      return isUsed && `node ID ${nodeId} has been used before`;
    });
  }

  /** See `Replica.removeMember`. */
  async remove(id: string, options: WaitOptions): Promise<void> {
    const remaining = await this.#catchUp(options);
    const member = this.#options.membership().named(id);
    if (member === undefined) throw new RaftError("E_CONF_CHANGE", `${id} is not a member`);
    this.#removing.add(member.nodeId);
    try {
      if (!member.isLearner) await this.#checkQuorumRemains(id, remaining());
      await this.#remove(member, remaining());
    } finally {
      this.#removing.delete(member.nodeId);
    }
  }

  /** Settles finished changes, sends due ones and promotes learners. Must not run inside the raft loop. */
  advance(): void {
    const { node, clock, membership, resendMs } = this.#options;
    for (const pending of this.#pending) {
      const { change, check, waiter } = pending;
      const verdict = check(membership());
      if (verdict === true) waiter.resolve();
      else if (verdict !== false) waiter.reject(new RaftError("E_CONF_CHANGE", verdict));
      if (waiter.isSettled || pending.dueMs > clock.now()) continue;
      if (node.submitConfChange(change) === "ok") pending.dueMs = clock.now() + resendMs;
    }
    if (node.role !== Role.Leader) return;
    for (const { nodeId, isLearner } of membership().members) {
      if (isLearner && !this.#promoting.has(nodeId)) void this.#promote(nodeId);
    }
  }

  /** Rejects the pending changes. If this member was removed, a request for that removal resolves instead. */
  rejectAll(error: RaftError, isRemoved: boolean): void {
    for (const { change, waiter } of this.#pending) {
      if (isRemoved && change.nodeId === this.#options.node.id) waiter.resolve();
      else waiter.reject(unknownOutcome("the replica stopped", error));
    }
  }

  // Waits until the local membership is current. The returned function gives the options with the time that is left.
  async #catchUp(options: WaitOptions): Promise<() => WaitOptions> {
    const { node, clock } = this.#options;
    const remaining = startDeadline(clock, options);
    await node.read(options);
    return remaining;
  }

  // Resolves as soon as a quorum of the voters that are not being removed has responded.
  async #checkQuorumRemains(id: string, options: WaitOptions): Promise<void> {
    const { node, clock, membership, isReachable } = this.#options;
    const voters = membership().members.filter(
      ({ nodeId, isLearner }) => !isLearner && !this.#removing.has(nodeId),
    );
    if (voters.length === 0) return; // `Membership` protects the last voter
    const silent = new Set(voters.map((voter) => voter.id));
    const quorumLoss = (): RaftError =>
      new RaftError(
        "E_CONF_CHANGE",
        `removing ${id} would lose quorum: no response from ${[...silent].join(", ")}`,
      );
    const waiter = new Waiter<void>(clock, options, quorumLoss);
    const probes = voters.map(async (voter) => {
      if (voter.nodeId === node.id || (await isReachable(voter))) silent.delete(voter.id);
      if (silent.size < voters.length / 2) waiter.resolve();
    });
    Promise.all(probes).then(
      () => waiter.reject(quorumLoss()),
      (error: unknown) => waiter.reject(error),
    );
    await waiter.promise;
  }

  #remove({ id, nodeId }: MemberRecord, options: WaitOptions): Promise<void> {
    const change = { id: nodeId, type: ConfChangeType.RemoveNode, nodeId, context: null };
    return this.#run(change, options, (membership) => {
      return membership.removed.has(nodeId) || (membership.isLastVoter(nodeId) && `${id} is the last voter`);
    });
  }

  async #run(change: ConfChange, options: WaitOptions, check: PendingChange["check"]): Promise<void> {
    const waiter = new Waiter<void>(this.#options.clock, options, () => unknownOutcome("timed out"));
    const pending = { change, check, waiter, dueMs: 0 };
    this.#pending.add(pending);
    try {
      this.advance();
      await waiter.promise;
    } finally {
      this.#pending.delete(pending);
    }
  }

  async #promote(nodeId: NodeId): Promise<void> {
    this.#promoting.add(nodeId);
    try {
      await this.#options.node.addMember(nodeId);
    } catch (error) {
      // The learner is slow or removed, or this member no longer leads. The leader's next `advance` retries.
      if (!(error instanceof RaftError)) throw error;
    } finally {
      this.#promoting.delete(nodeId);
    }
  }
}
