// A member's maintenance operations: backups, state comparison, leader transfer and learners. This file connects
// each mechanism to the raft stack and runs their timer.

import type { Logger } from "@kv/http";
import { ConfChangeType, type NodeId } from "@kv/raft";
import { fetchStateHash } from "@kv/rafthttp/internal";
import { every, type Clock } from "../runtime/clock.ts";
import { KV_LEVEL, requireFeatureLevel } from "../config/feature-level.ts";
import { encodePromotionContext } from "../cluster/member.ts";
import type {
  LearnerOptions,
  BackupStream,
  Maintenance,
  SnapshotStream,
  StateComparison,
} from "../api/maintenance-api.ts";
import { dialOptions, requestTimeoutMs, VERIFY_INTERVAL_MS, type ServerConfig } from "../config/config.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import { transferOnRequest } from "../replication/leader-transfer.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import type { Request } from "../entries/v2/request.ts";
import type { Member } from "../api/server-api.ts";
import type { QuorumFault } from "../api/status-api.ts";
import { Backups } from "./backups.ts";
import { LearnerPromoter } from "./learner-promoter.ts";
import { StateVerifier } from "./state-verifier.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

export interface MaintenanceDeps {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stack: RaftStack;
  /** Adds a member as a learner. */
  readonly addMember: (peerUrls: readonly string[], learner: LearnerOptions) => Promise<Member>;
  readonly promoteMember: (id: NodeId) => Promise<void>;
  /** See `MemberProber.faultOf`. */
  readonly faultOf: (id: NodeId) => Promise<QuorumFault | null>;
}

/** Runs from construction until `stop`. */
export class MemberMaintenance implements Maintenance {
  readonly backups: Backups;
  readonly verifier: StateVerifier;
  readonly #deps: MaintenanceDeps;
  readonly #promoter: LearnerPromoter;
  #cancelPromotion: (() => void) | null = null;

  constructor(deps: MaintenanceDeps) {
    const { config, clock, logger, stack } = deps;
    const { id, store, cluster, applier } = stack;
    const propose = (request: Request): Promise<unknown> => stack.proposals.propose(request, NO_CALLER);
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
      freeze: () => store.freezeRaw(),
      appliedIndex: () => applier.index,
      members: () => cluster.members(),
      fetchReport: (member, raftIndex) => this.#fetchReport(member, raftIndex),
    });
    this.#promoter = new LearnerPromoter({
      logger,
      electionMs: config.electionMs,
      now: () => clock.now(),
      status: () => stack.node.status(),
      candidate: () => this.#promotionCandidate(),
      promote: (learner) =>
        stack.membership.change(ConfChangeType.AddNode, learner, encodePromotionContext(learner)),
    });
  }

  /** Starts a promotion or a state comparison if one is due. The leader calls it several times per second. */
  tick(): void {
    const { config, clock, stack } = this.#deps;
    if (this.#promotionCandidate() !== null)
      this.#cancelPromotion ??= every(clock, config.heartbeatMs, () => this.#pollLearner());
    const { verifyIntervalMs = VERIFY_INTERVAL_MS } = config;
    if (verifyIntervalMs > 0 && stack.cluster.members().length > 1)
      this.verifier.maybeVerify(verifyIntervalMs);
  }

  openBackup(options: { readonly record: boolean }): BackupStream {
    return this.backups.open(options);
  }

  /** @internal */
  openSnapshot(options: { readonly record: boolean }): SnapshotStream {
    return this.backups.openSnapshot(options);
  }

  recordBackup(): Promise<void> {
    return this.backups.record();
  }

  verifyState(): Promise<StateComparison> {
    return this.verifier.verify();
  }

  transferLeadership(to: NodeId | null): Promise<NodeId> {
    const { config, stack, faultOf } = this.#deps;
    const { node, transport } = stack;
    return transferOnRequest({ node, transport, faultOf, electionMs: config.electionMs }, to);
  }

  async promoteLearner(id: NodeId): Promise<void> {
    const { cluster, store } = this.#deps.stack;
    requireFeatureLevel({ featureLevel: cluster.featureLevel, etcdIndex: store.index }, KV_LEVEL);
    await this.#deps.promoteMember(id);
  }

  async addLearner(peerUrls: readonly string[], options: LearnerOptions): Promise<Member> {
    const { cluster, store } = this.#deps.stack;
    requireFeatureLevel({ featureLevel: cluster.featureLevel, etcdIndex: store.index }, KV_LEVEL); // etcd 2.3 panics on this conf change
    return this.#deps.addMember(peerUrls, options);
  }

  learner(id: NodeId): LearnerOptions | null {
    const { node, cluster } = this.#deps.stack;
    if (!node.appliedConfState.learners.includes(id)) return null;
    return { autoPromote: cluster.awaitsPromotion(id) };
  }

  stop(): void {
    this.#cancelPromotion?.();
    this.verifier.stop();
  }

  #pollLearner(): void {
    const isLeader = this.#deps.stack.leadership.isOwn;
    if (isLeader) this.#promoter.tick();
    if (isLeader && this.#promotionCandidate() !== null) return;
    this.#cancelPromotion?.();
    this.#cancelPromotion = null;
  }

  #promotionCandidate(): NodeId | null {
    const { node, cluster, transport, memory } = this.#deps.stack;
    // A member has published its name once its proposals reach the leader.
    const isRunning = (id: NodeId): boolean =>
      transport.activeSince(id) !== null && cluster.member(id)?.name !== "";
    return (
      node.appliedConfState.learners.find(
        (id) => isRunning(id) && cluster.awaitsPromotion(id) && !memory.isTooSmall(id),
      ) ?? null
    );
  }

  async #fetchReport(member: Member, raftIndex: number): Promise<string | null> {
    const { config, logger, stack } = this.#deps;
    const options = {
      ...dialOptions(config),
      timeoutMs: requestTimeoutMs(config),
      clusterId: stack.cluster.id,
    };
    try {
      return await Promise.any(member.peerUrls.map((url) => fetchStateHash(url, raftIndex, options)));
    } catch (error) {
      logger.debug("cannot get the state hash of a member", { member: member.id, reason: reasonOf(error) });
      return null;
    }
  }
}
