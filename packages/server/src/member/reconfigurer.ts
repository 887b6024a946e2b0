// Validates requests to add, promote, remove or update a member, and proposes them as conf changes.

import { ConfChangeType, type NodeId } from "@kv/raft";
import type { Clock } from "../runtime/clock.ts";
import type { ServerConfig } from "../config/config.ts";
import type { Recheck } from "../propose/conf-change-proposer.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { MemberError, type ConfirmAccess, type Member, type Server } from "../api/server-api.ts";
import type { QuorumFault } from "../api/status-api.ts";
import type { StartReadiness } from "./readiness.ts";
import { urlsBeforeGrowing } from "../cluster/placeholder-urls.ts";
import {
  checkFaultsAfterRemove,
  checkFaultsBeforeAdd,
  checkLearnersStarted,
  checkMemberId,
  checkQuorumAfterAdd,
  checkQuorumAfterRemove,
  checkReachableFrom,
  checkVoterAfterRemove,
  isDuplicate,
  QuorumLossError,
  quorumOf,
} from "../cluster/reconfig-check.ts";
import { encodeMemberContext, encodePromotionContext, memberId, newMember } from "../cluster/member.ts";
import type { LearnerOptions } from "../api/maintenance-api.ts";
import { findQuorumFaults } from "../cluster/quorum-fault.ts";
import { parsePeerUrls } from "../cluster/urls.ts";
import type { Shutdown } from "./shutdown.ts";

/** Dependencies of a `Reconfigurer`. */
export interface ReconfigurerDeps {
  readonly server: Pick<Server, "id" | "members"> & { learners(): readonly NodeId[] };
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly stack: Pick<RaftStack, "cluster" | "hasUnappliedConfChange" | "membership" | "memory">;
  /** See `MemberProber.faultOf`. */
  readonly faultOf: (id: NodeId) => Promise<QuorumFault | null>;
  readonly readiness: StartReadiness;
  readonly readBarrier: () => Promise<void>;
  readonly shutdown: Pick<Shutdown, "isClosing" | "isRemoved">;
}

/** Implements `addMember`, `removeMember` and `updateMember` of {@link Server}. */
export class Reconfigurer {
  readonly #deps: ReconfigurerDeps;
  /** The removals in progress on this member. */
  readonly #removals = new Set<{ readonly id: NodeId }>();

  constructor(deps: ReconfigurerDeps) {
    this.#deps = deps;
  }

  /**
   * Adds a learner, or a voter if `learner` is null. `wantsChecks` selects etcd 3's checks, which require every voter to
   * count toward quorum.
   */
  async add(
    peerUrls: readonly string[],
    learner: LearnerOptions | null,
    wantsChecks: boolean = false,
    confirm?: ConfirmAccess,
  ): Promise<Member> {
    const { server, config, clock, stack, readiness } = this.#deps;
    const urls = parsePeerUrls(peerUrls);
    if (!readiness.mayRead) await this.#whenMembersKnown();
    const self = stack.cluster.member(server.id);
    const ownUrls = self === null ? null : urlsBeforeGrowing(self, config.initialAdvertisePeerUrls);
    if (ownUrls !== null) await this.update(server.id, ownUrls);
    if (config.strictReconfigCheck && learner === null)
      checkQuorumAfterAdd(server.members(), server.learners());
    const seconds = Math.floor(clock.unixMs() / 1_000);
    const member = newMember(memberId(urls, "", seconds), urls);
    const type = learner === null ? ConfChangeType.AddNode : ConfChangeType.AddLearner;
    // As in etcd, --strict-reconfig-check=false does not lift the limit on learners.
    const isChecked = learner === null ? this.#isStrict : wantsChecks;
    const check = (): Promise<void> =>
      wantsChecks ? this.#checkAddition(urls, learner) : this.#checkRaisedQuorum(urls);
    const recheck = isChecked ? this.#recheck(check) : undefined;
    await recheck?.();
    if (confirm !== undefined) await confirm().then(recheck);
    await stack.membership.change(type, member.id, encodeMemberContext(member, learner), recheck);
    return member;
  }

  async remove(id: NodeId, confirm?: ConfirmAccess): Promise<void> {
    const { server, config, stack, readiness, shutdown } = this.#deps;
    checkMemberId(id);
    if (!readiness.mayRead) await this.#whenMembersKnown();
    checkVoterAfterRemove(server.members(), server.learners(), id);
    if (config.strictReconfigCheck) checkQuorumAfterRemove(server.members(), server.learners(), id);
    const removal = { id };
    const earlier = [...this.#removals].map((one) => one.id);
    this.#removals.add(removal);
    try {
      const recheck = this.#isStrict ? this.#recheck(() => this.#checkRemoval(id, earlier)) : undefined;
      await recheck?.();
      if (confirm !== undefined) await confirm().then(recheck);
      await stack.membership.change(ConfChangeType.RemoveNode, id, null, recheck);
    } catch (error) {
      // A member usually learns of its own removal from its peers, before it can apply the entry.
      if (id !== server.id || !shutdown.isRemoved) throw error;
    } finally {
      this.#removals.delete(removal);
    }
  }

  /** Makes a learner a voter, if it keeps up with the leader. */
  async promote(id: NodeId): Promise<void> {
    const { stack } = this.#deps;
    checkMemberId(id);
    // The checks need the current membership, and a leader that reports the learner's progress.
    await this.#deps.readBarrier();
    stack.cluster.checkPromote(id);
    const fault = await this.#deps.faultOf(id);
    if (stack.memory.isTooSmall(id))
      throw new QuorumLossError(
        "learner-not-ready",
        "cannot promote a learner that has too little memory for the keys",
      );
    if (fault !== null)
      throw new QuorumLossError(
        "learner-not-ready",
        "can only promote a learner member which is in sync with leader",
      );
    await stack.membership.change(ConfChangeType.AddNode, id, encodePromotionContext(id));
  }

  async update(id: NodeId, peerUrls: readonly string[]): Promise<void> {
    checkMemberId(id);
    // Existence is checked when the change is applied, because the local membership may be stale.
    const member = newMember(id, parsePeerUrls(peerUrls));
    await this.#deps.stack.membership.change(ConfChangeType.UpdateNode, id, encodeMemberContext(member));
  }

  get #isStrict(): boolean {
    const { config, stack } = this.#deps;
    return (
      config.strictReconfigCheck || (config.strictRemovalCheck === true && stack.cluster.featureLevel >= 1)
    );
  }

  #voters(): Member[] {
    const { server } = this.#deps;
    return server.members().filter((member) => !server.learners().includes(member.id));
  }

  /** Runs a check once per membership, which a request to another member can change before a retry. */
  #recheck(run: () => Promise<void>): Recheck {
    let checked: string | null = null;
    const check = async (membership: string): Promise<void> => {
      await run();
      checked = membership;
    };
    return () => {
      // Wait for a logged change: the leader may have applied it already, and would then accept this one.
      if (this.#deps.stack.hasUnappliedConfChange()) return Promise.resolve();
      const membership = [this.#voters().map(({ id }) => id), this.#deps.server.learners()].join("/");
      return membership === checked ? null : check(membership);
    };
  }

  async #checkAddition(urls: readonly string[], learner: LearnerOptions | null): Promise<void> {
    const { server } = this.#deps;
    if (learner !== null) return checkLearnersStarted(urls, server.members(), server.learners());
    const voters = this.#voters();
    checkQuorumAfterAdd(voters, []);
    checkReachableFrom(urls, voters);
    checkFaultsBeforeAdd(voters, voters.length, await this.#findFaults(voters, voters.length));
  }

  /** Checks that the present voters can form the larger quorum. A single member is exempt, or it could never grow. */
  async #checkRaisedQuorum(urls: readonly string[]): Promise<void> {
    if (isDuplicate(urls, this.#deps.server.members())) return;
    const voters = this.#voters();
    const needed = Math.min(voters.length, quorumOf(voters.length + 1));
    checkFaultsBeforeAdd(voters, needed, await this.#findFaults(voters, needed));
  }

  /** Checks that a working quorum remains, whether or not the `earlier` removals in progress succeed. */
  async #checkRemoval(id: NodeId, earlier: readonly NodeId[]): Promise<void> {
    const voters = this.#voters();
    const remaining = voters.filter((member) => member.id !== id);
    if (remaining.length === voters.length) return;
    const faults = await this.#findFaults(remaining, quorumOf(remaining.length) + earlier.length);
    // In the worst case, only the removals of working voters succeed.
    const staying = remaining.filter((member) => !earlier.includes(member.id) || faults.has(member.id));
    checkFaultsAfterRemove(staying, faults);
  }

  #findFaults(members: readonly Member[], enough: number): Promise<ReadonlyMap<NodeId, QuorumFault>> {
    const ids = members.map(({ id }) => id);
    return findQuorumFaults(ids, enough, this.#deps.faultOf);
  }

  async #whenMembersKnown(): Promise<void> {
    const reason = await this.#deps.readiness.wait("state", new AbortController().signal);
    if (reason !== null)
      throw new MemberError(this.#deps.shutdown.isClosing ? "E_STOPPED" : "E_TIMEOUT", reason);
  }
}
