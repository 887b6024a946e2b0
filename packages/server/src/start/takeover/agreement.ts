// Takes the members of an etcd cluster through a takeover together. Each step waits until all have done the one before:
//
//   report -> stage the source's snapshot -> fence etcd -> commit
//
// Everything that can reject the takeover precedes the fence, so etcd can then start again on every member. No member
// serves before all are fenced, so kvd and etcd never both accept writes. If etcd does run in between, the reports
// change, and the members start over.
//
// The ID under which the source stages its snapshot becomes the log ID. It is partly random, because two restores of one
// snapshot have equal reports.

import type { NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import type { StagedSwitch } from "@kv/wal/internal";
import { levelInfo } from "../../config/feature-level.ts";
import type { StartError } from "../../errors/fatal-errors.ts";
import type { StartContext } from "../context.ts";
import { drawLogId, spliceLogId } from "../../guards/log-id.ts";
import { marker, recordReplacement } from "../../datadir/markers.ts";
import { pause } from "../waiting.ts";
import { Converter } from "./converter.ts";
import { checkV2, decideTakeover, isOfPlan, newestOf } from "./decide.ts";
import type { EtcdPeer, EtcdReport, TakeoverPlan } from "./decide.ts";
import {
  DownloadError,
  downloadStaged,
  queryPeer,
  takeoverHandler,
  type PeerState,
  type Progress,
} from "./peer-protocol.ts";
import { waitLogger } from "../../runtime/wait-logger.ts";
import { takeoverError } from "../../datadir/classify.ts";

/** Limits how long a member that rejects the takeover stays up for peers that still need its report. */
const REJECTION_GRACE_MS = 10_000;

/** The last steps are short, and the cluster is down meanwhile. */
const FINAL_POLL_MS = 50;

/** Commits the switch. Returns the new state if it is in memory. @throws {StartError} If the takeover is rejected. */
export async function agreeOnTakeover(files: StagedSwitch, context: StartContext): Promise<Store | null> {
  const converter = new Converter(context);
  const { report: own, v2Counts } = await converter.report();
  if (context.config.forceNewCluster && own.members.length > 1)
    throw takeoverError(
      "--force-new-cluster is set",
      "start etcd with that flag, stop it, and start kvd without it",
    );
  // A takeover that has begun may not need the flag, so only the agreement can reject that.
  const undecided = files.planId === null ? checkV2([own], own.members) : null;
  if (undecided !== null) throw undecided;
  const fencedId = files.isFenced ? files.planId : null;
  const logId = await new Agreement(own, converter, files, context).run();
  if (own.v2 === "omitted" && logId === fencedId) {
    const message = "the takeover had begun already, and includes the v2 data if it did then";
    context.logger.warn(message, { code: "flag-ignored", flag: "--enable-v2" });
  } else if (own.v2 === "omitted") {
    const message = "omitted etcd's v2 data, which stays in its replaced files";
    context.logger.warn(message, { code: "takeover-v2-omitted", ...v2Counts });
  }
  await marker(context, "log-id").write({ member: own.id, logId });
  await files.commit(context.clock.unixMs());
  return converter.release(logId);
}

class Agreement {
  readonly #own: EtcdReport;
  readonly #converter: Converter;
  readonly #files: StagedSwitch;
  readonly #context: StartContext;
  readonly #warn: ReturnType<typeof waitLogger>;
  /** The responses to the last round of queries. */
  #peers = new Map<NodeId, PeerState>();
  #isRejecting = false;

  constructor(own: EtcdReport, converter: Converter, files: StagedSwitch, context: StartContext) {
    this.#own = own;
    this.#converter = converter;
    this.#files = files;
    this.#context = context;
    this.#warn = waitLogger(context);
  }

  /** Returns the ID of the plan, when all members are fenced for it. */
  async run(): Promise<string> {
    const [own, files] = [this.#own, this.#files];
    const progress = () => ({
      report: own,
      planId: files.planId,
      isFenced: files.isFenced,
      isRejecting: this.#isRejecting,
    });
    if (own.members.some(({ id }) => id !== own.id))
      this.#context.onWaiting?.(takeoverHandler(progress, files));
    for (; ; await pause(this.#context, this.#isNearlyDone() ? FINAL_POLL_MS : undefined)) {
      const reports = await this.#poll();
      if (files.planId !== null && this.#isSettled(reports)) return files.planId;

      const isBegun = this.#progressOfAll(reports).some(
        (one) => one?.planId === files.planId && one.isFenced,
      );
      const decision = decideTakeover(reports, isBegun ? files.planId : null);
      if (decision.outcome !== "wait" && !newestOf(reports).members.some(({ id }) => id === own.id))
        throw takeoverError(
          "the cluster does not list this member",
          "if it was removed, add it again with an empty data directory",
        );
      if (decision.outcome === "reject") return this.#reject(decision.error);
      if (decision.outcome === "wait")
        for (const member of decision.missing) {
          const peer = this.#peers.get(member.id);
          if (peer?.progress === null) this.#logWait(member, peer.reason);
        }
      else await this.#advance(decision.plan, reports);
      if (files.planId !== null && this.#isSettled(reports)) return files.planId;
    }
  }

  /** Whether all members are fenced for the staged snapshot. Any of them may then have committed it. */
  #isSettled(reports: readonly EtcdReport[]): boolean {
    const { planId, isFenced } = this.#files;
    if (!isFenced) return false;
    // A peer that runs with that log ID has seen all members fenced.
    if ([...this.#peers.values()].some((peer) => peer.progress === null && peer.logId === planId))
      return true;
    return this.#progressOfAll(reports).every((one) => one?.planId === planId && one.isFenced);
  }

  #progressOfAll(reports: readonly EtcdReport[]): (Pick<Progress, "planId" | "isFenced"> | null)[] {
    return newestOf(reports).members.map(({ id }) =>
      id === this.#own.id ? this.#files : (this.#peers.get(id)?.progress ?? null),
    );
  }

  #isNearlyDone(): boolean {
    return (
      this.#files.planId !== null && [...this.#peers.values()].every(({ progress }) => progress !== null)
    );
  }

  /** Returns the reports of all that respond. A peer may know members that this member does not. */
  async #poll(): Promise<EtcdReport[]> {
    const reports = [this.#own];
    this.#peers = new Map();
    const query = async (member: EtcdPeer): Promise<void> => {
      const peer = await queryPeer(member, this.#own, this.#context.config);
      this.#peers.set(member.id, peer);
      if (peer.progress !== null) reports.push(peer.progress.report);
    };
    for (;;) {
      const next = newestOf(reports).members.filter(({ id }) => id !== this.#own.id && !this.#peers.has(id));
      if (next.length === 0) return reports;
      await Promise.all(next.map(query));
    }
  }

  /** Takes the steps that the peers' progress allows. */
  async #advance(plan: TakeoverPlan, reports: readonly EtcdReport[]): Promise<void> {
    const [{ id: nodeId, clusterId }, files] = [this.#own, this.#files];
    await this.#converter.selectLevel(plan.level);
    await (plan.source.id === nodeId ? this.#stage(plan) : this.#download(plan));
    if (files.planId === null || files.isFenced) return;
    if (!this.#progressOfAll(reports).every((one) => one?.planId === files.planId)) return;
    await recordReplacement(this.#context);
    await files.fence({ nodeId, clusterId }, plan.meta, levelInfo(plan.level).walFormat);
  }

  async #stage(plan: TakeoverPlan): Promise<void> {
    const { logger, random } = this.#context;
    if (isOfPlan(this.#files.planId, plan)) return;
    await this.#files.discard();
    logger.info("writing the converted data");
    const id = spliceLogId(drawLogId(random), plan.id);
    await this.#files.stage(id, plan.meta, this.#converter.encode(id));
  }

  async #download(plan: TakeoverPlan): Promise<void> {
    const [{ config, logger }, { source }] = [this.#context, plan];
    const peer = this.#peers.get(source.id);
    if (!peer?.progress) return;
    const id = peer.progress.planId;
    if (isOfPlan(id, plan) && id === this.#files.planId) return;
    await this.#files.discard();
    this.#converter.release(null);
    if (!isOfPlan(id, plan)) return;
    logger.info("downloading the converted data", { member: source.id, name: source.name });
    await this.#files.stageCopy(id, downloadStaged(peer.url, id, config)).catch((error: unknown) => {
      if (!(error instanceof DownloadError)) throw error;
      this.#logWait(source, error.message);
    });
  }

  async #reject(error: StartError): Promise<never> {
    const { clock } = this.#context;
    await this.#files.discard();
    this.#isRejecting = true;
    const deadlineMs = clock.now() + REJECTION_GRACE_MS;
    while (
      clock.now() < deadlineMs &&
      [...this.#peers.values()].some(({ progress }) => progress?.isRejecting === false)
    ) {
      await pause(this.#context);
      await this.#poll();
    }
    throw error;
  }

  #logWait({ id, name, peerUrls }: EtcdPeer, reason: string): void {
    const fields = { code: "takeover-waiting", member: id, name, peerUrls: peerUrls.join(), reason };
    this.#warn("the takeover is waiting for a member", fields);
  }
}
