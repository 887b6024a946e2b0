// The cluster's side of --initial-cluster-state auto. The leader adds an empty member as a learner, after it has
// removed the member whose disk was lost, if any. Each step can be repeated, also by another leader.

import type { Logger } from "@kv/http";
import { ConfChangeType, type NodeId } from "@kv/raft";
import { decideAddition, type MemberView } from "../guards/decide-auto.ts";
import { audit } from "../auth/access/audit-record.ts";
import type { Clock } from "../runtime/clock.ts";
import { requestTimeoutMs, type ServerConfig, NO_PEER_URLS } from "../config/config.ts";
import { BASE_LEVEL } from "../config/feature-level.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { newRequest } from "../entries/v2/request.ts";
import type { Readiness } from "../api/server-api.ts";
import type { BackgroundTasks } from "./background-tasks.ts";
import type { Reconfigurer } from "./reconfigurer.ts";
import { isKnownToken, recordToken } from "./join-tokens.ts";
import type { JoinResponse, EmptyReport, MemberReport } from "../cluster/peer-reports.ts";
import { probePeer, probePeers, slowLinkOptions } from "../cluster/probe-peers.ts";
import { autoPromotePath } from "../cluster/cluster.ts";
import { encodeMemberContext, newMember } from "../cluster/member.ts";
import { hashToken } from "../cluster/announce.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

export interface JoinCoordinatorDeps {
  readonly readiness: Readiness;
  readonly readBarrier: () => Promise<void>;
  readonly reconfigurer: Pick<Reconfigurer, "remove" | "update">;
  readonly tasks: Pick<BackgroundTasks, "raiseToKvMode">;
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stack: RaftStack;
}

const wait = (reason: string): JoinResponse => ({ outcome: "wait", reason });

/** Handles join requests, one at a time. */
export class JoinCoordinator {
  readonly #deps: JoinCoordinatorDeps;
  #isBusy = false;
  /** The member that joined last. Until `untilMs`, other joiners wait for it to connect. */
  #turn: { readonly id: NodeId; readonly untilMs: number } | null = null;

  constructor(deps: JoinCoordinatorDeps) {
    this.#deps = deps;
  }

  report(): MemberReport {
    const { id, cluster, leadership } = this.#deps.stack;
    const isAuto = this.#deps.config.initialClusterState === "auto";
    return {
      state: "member",
      id,
      clusterId: cluster.id,
      members: cluster.members(),
      isLeader: leadership.isOwn,
      isAuto,
    };
  }

  /** Admits the empty member that waits at `peerUrls` under `id`, and audits the change. Never rejects. */
  async join(id: string, peerUrls: readonly string[], request: object): Promise<JoinResponse> {
    const { config, stack } = this.#deps;
    const { isAuto, isLeader, members } = this.report();
    if (!isLeader) return wait("the leader has changed");
    if (!this.#deps.readiness.isReady) return wait("the leader is still starting");
    if (!isAuto) return wait("the leader does not run with --initial-cluster-state auto");
    // Calling back proves that the URL is reachable, and that the member registered there has lost its data.
    const { join, error = "another process responds" } = await probePeer(
      { peerUrls },
      "join",
      slowLinkOptions(config),
    );
    if (join?.state !== "empty" || join.id !== id || join.peerUrls.join() !== peerUrls.join())
      return wait(`the leader cannot reach this member at its peer URL: ${error}`);
    if (!isKnownToken(stack, config, join)) {
      audit(request, { isDenied: true, details: { name: join.name, peerURLs: peerUrls } });
      return wait("the leader has a different --initial-cluster-token");
    }
    if (this.#isBusy) return wait("another member is joining first");
    this.#isBusy = true;
    try {
      await this.#deps.readBarrier();
      if (stack.cluster.isRemoved(join.id)) return { outcome: "id-removed" };
      if (stack.cluster.member(join.id) !== null) return { outcome: "admitted" };
      // The callback proves nothing about a member that was added after it.
      if (stack.cluster.members() !== members) return wait("the membership is changing");
      return await this.#add(join, request);
    } catch (failure) {
      return wait(`the leader cannot change the membership: ${reasonOf(failure)}`);
    } finally {
      this.#isBusy = false;
    }
  }

  async #add(joiner: EmptyReport, request: object): Promise<JoinResponse> {
    const { reconfigurer, tasks, config, clock, logger, stack } = this.#deps;
    const { cluster } = stack;
    const { maxLevel = BASE_LEVEL } = joiner;
    const { formatLevel } = stack.formatGuard;
    // The members would reject its raft messages, so it must not take the place of the member that it replaces.
    if (maxLevel < formatLevel)
      return wait(`the cluster has feature level ${formatLevel}, which requires a newer kvd on this member`);
    const members = this.#members();
    const decision = decideAddition(joiner, members);
    if (decision.action === "wait") return wait(decision.reason);
    const connected = members.filter(({ id, isConnected }) => isConnected && id !== stack.id);
    const probes = await probePeers(connected, "join", slowLinkOptions(config));
    const manual = probes.find(({ join }) => join === null || (join?.state === "member" && !join.isAuto));
    if (manual !== undefined)
      return wait(`member ${manual.peer.id} does not run with --initial-cluster-state auto`);

    const { id, name, peerUrls } = joiner;
    const { replaces } = decision;
    const details = { name, peerURLs: peerUrls, adds: id, removes: replaces };
    audit(request, { isRecorded: true, isUnknown: true, details });
    const isReadReplica =
      replaces !== null && cluster.learner(replaces) !== null && !cluster.awaitsPromotion(replaces);
    // These records outlast a failure between the removal and the addition.
    if (joiner.tokenHash !== hashToken(config)) await recordToken(stack, id, joiner.tokenHash);
    if (isReadReplica) await this.#recordAutoPromote(id, false);
    if (replaces !== null) {
      await reconfigurer.remove(replaces);
      logger.notice("removed a member that has lost its data", {
        code: "member-replaced",
        member: replaces,
        name,
      });
    }
    // If an initial member lost its disk before it connected, the level can be raised only now.
    await tasks.raiseToKvMode(maxLevel);
    await this.#maybeUpdateOwnUrls(joiner);
    const isVoter = stack.store.peek(autoPromotePath(id)) !== "false";
    const isSlotTaken = cluster.members().some((member) => cluster.learner(member.id)?.autoPromote);
    if (isVoter && isSlotTaken) await this.#recordAutoPromote(id, true);
    const context = encodeMemberContext(newMember(id, peerUrls), { autoPromote: isVoter && !isSlotTaken });
    await stack.membership.change(ConfChangeType.AddLearner, id, context);
    audit(request, { isUnknown: false });
    this.#turn = { id, untilMs: clock.now() + requestTimeoutMs(config) };
    logger.notice("added a joining member as a learner", { code: "member-admitted", member: id, name });
    return { outcome: "admitted" };
  }

  #members(): readonly MemberView[] {
    const { id: own, cluster, transport } = this.#deps.stack;
    return cluster.members().map(({ id, name, peerUrls, clientUrls }) => {
      const isConnected = id === own || transport.activeSince(id) !== null;
      const hasTurn = this.#turn?.id === id && this.#deps.clock.now() < this.#turn.untilMs;
      const isCatchingUp = cluster.awaitsPromotion(id) && (isConnected || hasTurn);
      return { id, name, peerUrls, clientUrls, isConnected, isCatchingUp };
    });
  }

  async #recordAutoPromote(id: NodeId, autoPromote: boolean): Promise<void> {
    const request = newRequest("PUT", autoPromotePath(id));
    request.val = String(autoPromote);
    await this.#deps.stack.proposals.propose(request, NO_CALLER);
  }

  /** A recovered member is registered with a placeholder or its previous URL, which the joiner cannot dial. */
  async #maybeUpdateOwnUrls({ initialCluster }: EmptyReport): Promise<void> {
    const { reconfigurer, config, stack } = this.#deps;
    const [self, ...others] = stack.cluster.members();
    const urls = config.initialAdvertisePeerUrls;
    if (self === undefined || others.length > 0 || urls.some((url) => self.peerUrls.includes(url))) return;
    const isListed = urls.some((url) => `${initialCluster},`.includes(`=${url},`));
    if (isListed || self.peerUrls[0] === NO_PEER_URLS[0]) await reconfigurer.update(self.id, urls);
  }
}
