// A member's maintenance operations: backups, state comparison, leader transfer and learners. This file connects
// each mechanism to the replica and runs their timer.

import { ConfChangeType, type NodeId } from "@kv/raft";
import { fetchStateHash } from "@kv/rafthttp";
import { every, type Clock } from "../clock.ts";
import { requireFeatureLevel } from "../feature-level.ts";
import { encodePromotionContext, type LearnerOptions } from "../cluster/member.ts";
import { dialOptions, requestTimeoutMs, VERIFY_INTERVAL_MS, type ServerConfig } from "../config.ts";
import { reasonOf } from "../errors.ts";
import type { Logger } from "../logger.ts";
import { transferOnRequest } from "../replica/leader-transfer.ts";
import type { Replica } from "../replica/replica.ts";
import type { Request } from "../entries/v2/request.ts";
import type { Member } from "../server-api.ts";
import { Backups, type BackupStream } from "./backups.ts";
import { LearnerPromoter } from "./learner-promoter.ts";
import { StateVerifier, type StateComparison } from "./state-verifier.ts";

export interface MaintenanceDeps {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Pick<
    Replica,
    "applier" | "cluster" | "id" | "leadership" | "membership" | "node" | "proposals" | "store" | "transport"
  >;
  /** Adds a member as a learner. */
  readonly addMember: (peerUrls: readonly string[], learner: LearnerOptions) => Promise<Member>;
  readonly promoteMember: (id: NodeId) => Promise<void>;
}

/** A member's maintenance operations. */
export interface Maintenance {
  /**
   * Starts a backup of the local state; await `readBarrier` first to include every acknowledged write. With
   * `record`, reading it to the end calls `recordBackup`.
   *
   * @throws {KvError} 602 if another backup is in progress on this member.
   */
  openBackup(options: { readonly record: boolean }): BackupStream;
  /** Replicates the current time as that of the last successful backup. It uses one store index. */
  recordBackup(): Promise<void>;
  /** Compares hashes of all members' states at one raft index. @throws {EtcdError} 300 without quorum. */
  verifyState(): Promise<StateComparison>;
  /**
   * Transfers leadership to `to`, or to the most up-to-date voter if null, and returns the new leader's ID.
   *
   * @throws {KvError | EtcdError} 604 on a follower, 209 if the transferee cannot lead, or 300 on timeout.
   */
  transferLeadership(to: NodeId | null): Promise<NodeId>;
  /** Adds a non-voting member. @throws {KvError | MemberError} 600 at feature level 0. */
  addLearner(peerUrls: readonly string[], options: LearnerOptions): Promise<Member>;
  /**
   * Makes a learner a voter. `EtcdServer` always provides it.
   *
   * @throws {KvError | MemberError} 600 at feature level 0, or `E_NOT_ENOUGH_STARTED` if it has not caught up.
   */
  promoteLearner?(id: NodeId): Promise<void>;
  /** Returns a learner's settings, or null if the member is not a learner. */
  learner(id: NodeId): LearnerOptions | null;
}

/** Runs from construction until `stop`. */
export class MemberMaintenance implements Maintenance {
  readonly backups: Backups;
  readonly verifier: StateVerifier;
  readonly #deps: MaintenanceDeps;
  readonly #cancelTimer: () => void;

  constructor(deps: MaintenanceDeps) {
    const { config, clock, logger, replica } = deps;
    const { id, store, cluster, applier } = replica;
    const propose = (request: Request): Promise<unknown> => replica.proposals.propose(request);
    this.#deps = deps;
    this.backups = new Backups({
      store,
      clock,
      logger,
      propose,
      position: () => ({
        level: cluster.featureLevel,
        clusterId: cluster.id,
        raftIndex: applier.index,
        raftTerm: applier.term,
      }),
    });
    this.verifier = new StateVerifier({
      id,
      clock,
      logger,
      propose,
      freeze: () => store.freeze(),
      appliedIndex: () => applier.index,
      members: () => cluster.members(),
      fetchReport: (member, raftIndex) => this.#fetchReport(member, raftIndex),
    });
    const promoter = new LearnerPromoter({
      logger,
      electionMs: config.electionMs,
      now: () => clock.now(),
      status: () => replica.node.status(),
      candidate: () => this.#promotionCandidate(),
      promote: (learner) =>
        replica.membership.change(ConfChangeType.AddNode, learner, encodePromotionContext(learner)),
    });
    this.#cancelTimer = every(clock, config.heartbeatMs, () => {
      if (!replica.leadership.isOwn) return;
      promoter.tick();
      const { verifyIntervalMs = VERIFY_INTERVAL_MS } = config;
      if (verifyIntervalMs > 0 && cluster.members().length > 1) this.verifier.maybeVerify(verifyIntervalMs);
    });
  }

  openBackup(options: { readonly record: boolean }): BackupStream {
    return this.backups.open(options);
  }

  recordBackup(): Promise<void> {
    return this.backups.record();
  }

  verifyState(): Promise<StateComparison> {
    return this.verifier.verify();
  }

  transferLeadership(to: NodeId | null): Promise<NodeId> {
    const { config, replica } = this.#deps;
    const { node, transport, leadership } = replica;
    return transferOnRequest(
      { node, transport, leader: leadership.leader, electionMs: config.electionMs },
      to,
    );
  }

  async promoteLearner(id: NodeId): Promise<void> {
    const { cluster, store } = this.#deps.replica;
    requireFeatureLevel({ featureLevel: cluster.featureLevel, etcdIndex: store.index }, 1);
    await this.#deps.promoteMember(id);
  }

  async addLearner(peerUrls: readonly string[], options: LearnerOptions): Promise<Member> {
    const { cluster, store } = this.#deps.replica;
    requireFeatureLevel({ featureLevel: cluster.featureLevel, etcdIndex: store.index }, 1); // etcd 2.3 panics on this conf change
    return this.#deps.addMember(peerUrls, options);
  }

  learner(id: NodeId): LearnerOptions | null {
    const { node, cluster } = this.#deps.replica;
    if (!node.appliedConfState.learners.includes(id)) return null;
    return { autoPromote: cluster.awaitsPromotion(id) };
  }

  stop(): void {
    this.#cancelTimer();
    this.verifier.stop();
  }

  #promotionCandidate(): NodeId | null {
    const { node, cluster, transport } = this.#deps.replica;
    // A member has published its name once its proposals reach the leader.
    const isRunning = (id: NodeId): boolean =>
      transport.activeSince(id) !== null && cluster.member(id)?.name !== "";
    return node.appliedConfState.learners.find((id) => isRunning(id) && cluster.awaitsPromotion(id)) ?? null;
  }

  async #fetchReport(member: Member, raftIndex: number): Promise<string | null> {
    const { config, logger, replica } = this.#deps;
    const options = {
      ...dialOptions(config),
      timeoutMs: requestTimeoutMs(config),
      clusterId: replica.cluster.id,
    };
    try {
      return await Promise.any(member.peerUrls.map((url) => fetchStateHash(url, raftIndex, options)));
    } catch (error) {
      logger.debug("cannot get the state hash of a member", { member: member.id, reason: reasonOf(error) });
      return null;
    }
  }
}
