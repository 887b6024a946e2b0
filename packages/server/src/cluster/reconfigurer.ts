// Validates requests to add, remove or update a member, and proposes them as conf changes.

import { ConfChangeType, type NodeId } from "@kv/raft";
import type { Clock } from "../clock.ts";
import type { ServerConfig } from "../config.ts";
import type { Replica } from "../replica/replica.ts";
import { MemberError, type Member, type Server } from "../server-api.ts";
import type { StartReadiness } from "../start/readiness.ts";
import { urlsBeforeGrowing } from "./placeholder-urls.ts";
import {
  checkMemberId,
  checkQuorumAfterAdd,
  checkQuorumAfterRemove,
  checkVoterAfterRemove,
} from "./reconfig-check.ts";
import { encodeMemberContext, memberId, newMember, type LearnerOptions } from "./member.ts";
import { parsePeerUrls } from "./urls.ts";

/** Dependencies of a `Reconfigurer`. */
export interface ReconfigurerDeps {
  readonly server: Pick<Server, "id" | "members"> & { learners(): readonly NodeId[] };
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly replica: Pick<Replica, "cluster" | "membership">;
  readonly readiness: StartReadiness;
  readonly isClosing: () => boolean;
  /** Whether this member has learned of its own removal. */
  readonly isRemoved: () => boolean;
}

/** Implements `addMember`, `removeMember` and `updateMember` of {@link Server}. */
export class Reconfigurer {
  readonly #deps: ReconfigurerDeps;

  constructor(deps: ReconfigurerDeps) {
    this.#deps = deps;
  }

  /** Adds a learner, or a voter if `learner` is null. */
  async add(peerUrls: readonly string[], learner: LearnerOptions | null): Promise<Member> {
    const { server, config, clock, replica, readiness } = this.#deps;
    const urls = parsePeerUrls(peerUrls);
    if (!readiness.mayRead) await this.#whenMembersKnown();
    const self = replica.cluster.member(server.id);
    const ownUrls = self === null ? null : urlsBeforeGrowing(self, config.initialAdvertisePeerUrls);
    if (ownUrls !== null) await this.update(server.id, ownUrls);
    if (config.strictReconfigCheck && learner === null)
      checkQuorumAfterAdd(server.members(), server.learners());
    const seconds = Math.floor(clock.unixMs() / 1_000);
    const member = newMember(memberId(urls, "", seconds), urls);
    const type = learner === null ? ConfChangeType.AddNode : ConfChangeType.AddLearner;
    await replica.membership.change(type, member.id, encodeMemberContext(member, learner));
    return member;
  }

  async remove(id: NodeId): Promise<void> {
    const { server, config, replica, readiness, isRemoved } = this.#deps;
    checkMemberId(id);
    if (!readiness.mayRead) await this.#whenMembersKnown();
    checkVoterAfterRemove(server.members(), server.learners(), id);
    if (
      config.strictReconfigCheck ||
      (config.strictRemovalCheck === true && replica.cluster.featureLevel >= 1)
    )
      checkQuorumAfterRemove(server.members(), server.learners(), id);
    try {
      await replica.membership.change(ConfChangeType.RemoveNode, id, null);
    } catch (error) {
      // A member usually learns of its own removal from its peers, before it can apply the entry.
      if (id !== server.id || !isRemoved()) throw error;
    }
  }

  async update(id: NodeId, peerUrls: readonly string[]): Promise<void> {
    checkMemberId(id);
    // Existence is checked when the change is applied, because the local membership may be stale.
    const member = newMember(id, parsePeerUrls(peerUrls));
    await this.#deps.replica.membership.change(ConfChangeType.UpdateNode, id, encodeMemberContext(member));
  }

  async #whenMembersKnown(): Promise<void> {
    const reason = await this.#deps.readiness.wait("state", new AbortController().signal);
    if (reason !== null) throw new MemberError(this.#deps.isClosing() ? "E_STOPPED" : "E_TIMEOUT", reason);
  }
}
