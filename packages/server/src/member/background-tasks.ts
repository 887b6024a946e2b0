// A member's timers. Every member publishes its attributes, times out proposals, purges old files and runs
// diagnostics. The leader also proposes SYNC entries and the cluster version.

import type { Logger } from "@kv/http";
import { Role, type NodeId } from "@kv/raft";
import { fetchVersion, type FetchOptions } from "@kv/rafthttp/internal";
import { LEASE_LIMITS } from "@kv/store/internal";
import type { Clock } from "../runtime/clock.ts";
import { PERIOD_MS, PeriodicTimer } from "../scheduling/periodic-timer.ts";
import {
  dialOptions,
  PURGE_INTERVAL_MS,
  releaseOf,
  requestTimeoutMs,
  SYNC_INTERVAL_MS,
  VERSION_CHECK_INTERVAL_MS,
} from "../config/config.ts";
import type { ServerConfig } from "../config/config.ts";
import { BASE_LEVEL, MAX_FEATURE_LEVEL, type SelectedLevel } from "../config/feature-level.ts";
import type { HealthMonitor } from "../diagnostics/health-monitor.ts";
import type { FileReach } from "../maintenance/file-reach.ts";
import type { MemberMaintenance } from "../maintenance/maintenance.ts";
import { MEMBERS } from "../cluster/cluster.ts";
import { publishesShortScale } from "../replication/recovery/index-floor.ts";
import { attributesJson } from "../cluster/member.ts";
import { publishedUrls } from "../cluster/placeholder-urls.ts";
import { publish } from "./publish.ts";
import { waitsForFounders, type Bootstrapped } from "../replication/bootstrapped.ts";
import type { LevelGoal } from "../cluster/founders.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { encodeSync } from "../entries/v2/request-codec.ts";
import { ANNOUNCE_INTERVAL_MS, announceCluster, hashToken } from "../cluster/announce.ts";
import { AuthRecords } from "../auth/accounts/auth-records.ts";
import { DirectorySweeper } from "../propose/directory-sweeper.ts";
import type { LeaderLog } from "../propose/unapplied.ts";
import { LeaseExpirer } from "../propose/lease-expirer.ts";
import { LeaseTicker } from "../propose/lease-ticker.ts";
import type { Member } from "../api/server-api.ts";
import { VersionMonitor } from "./version-monitor.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import { recordToken } from "./join-tokens.ts";

/** The pause between lease ticks during a mass expiry. A full tick takes a few milliseconds to apply. */
const LEASE_BACKLOG_INTERVAL_MS = 10;
const PUBLISH_RETRY_MS = 500;
const HEALTH_INTERVAL_MS = 1_000;
/** Long, because two processes with one member ID keep overwriting each other's attributes. */
const REPUBLISH_INTERVAL_MS = 30_000;

export interface BackgroundTasksDeps {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stack: RaftStack;
  readonly health: HealthMonitor;
  readonly maintenance: Pick<MemberMaintenance, "tick">;
  /** Absent without a data directory. */
  readonly fileReach?: FileReach | undefined;
  readonly started: Bootstrapped;
  readonly levelGoal: () => LevelGoal;
  /** See `DivergenceCheck`. */
  readonly learnLogId: () => void;
  /** Called when the first proposal since the start has been applied. */
  readonly onPublished: () => void;
}

/** Runs a member's timers and background work from construction until `stop`. */
export class BackgroundTasks {
  readonly #deps: BackgroundTasksDeps;
  readonly #monitor: VersionMonitor;
  readonly #leaseTicker: LeaseTicker;
  readonly #leaseExpirer: LeaseExpirer;
  readonly #directorySweeper: DirectorySweeper;
  readonly #timer: PeriodicTimer;
  #isStopped = false;
  #isPurging = false;
  #cancelBacklogTick: (() => void) | null = null;
  #isPublishing = true;
  /** Members whose failed version request was logged. They are polled every few seconds, possibly for days. */
  readonly #unreachable = new Set<NodeId>();

  constructor(deps: BackgroundTasksDeps) {
    const { clock, logger, config, stack, health } = deps;
    this.#deps = deps;
    this.#monitor = new VersionMonitor({
      id: stack.id,
      release: releaseOf(config),
      cluster: stack.cluster,
      proposals: stack.proposals,
      logger,
      isLeader: () => stack.leadership.isOwn,
      fetchServerVersion: (member) => this.#serverVersionOf(member),
      levelGoal: deps.levelGoal,
      maxFeatureLevel: (id) => stack.transport.maxFeatureLevel(id),
    });
    const now = (): number => clock.now();
    const leaderTerm = (): number | null => (stack.node.role === Role.Leader ? stack.node.term : null);
    this.#leaseTicker = new LeaseTicker({ now, leaderTerm });
    const log: LeaderLog = {
      leaderTerm,
      unapplied: () => stack.node.unappliedData(),
      submit: (data) => void stack.node.submit(data),
    };
    const { store } = stack;
    this.#leaseExpirer = new LeaseExpirer({ ...log, now, leases: store.leases });
    this.#directorySweeper = new DirectorySweeper({ ...log, clock, store, auth: new AuthRecords(store) });
    store.leases.onDirectoryKept = (path, owner) => this.#directorySweeper.add(path, owner);
    stack.applier.txns.onLeaseStarted = (lease) => this.#leaseExpirer.started(lease);
    this.#timer = new PeriodicTimer(clock, stack.node.tickedAtMs, [
      [PERIOD_MS, () => this.#sweep()],
      [SYNC_INTERVAL_MS, () => this.#sync()],
      [SYNC_INTERVAL_MS, () => stack.compatMode.changed()],
      [VERSION_CHECK_INTERVAL_MS, () => void this.#monitor.check()],
      [VERSION_CHECK_INTERVAL_MS, () => this.#maybeResumeUpgrade()],
      [PURGE_INTERVAL_MS, () => void this.#purge()],
      [SYNC_INTERVAL_MS, () => void this.#updateReach()],
      [REPUBLISH_INTERVAL_MS, () => this.#correctAttributes()],
      [ANNOUNCE_INTERVAL_MS, () => this.#maybeAnnounce()],
      [PERIOD_MS, deps.learnLogId],
      [HEALTH_INTERVAL_MS, () => health.run("poll", this.#timer.takeLongestDelayMs())],
    ]);
    health.run("start");
    void this.#purge();
    const becomeReady = (): void => {
      deps.onPublished();
      health.run("ready");
    };
    void this.#publish(
      () => stack.cluster.member(stack.id),
      () => {
        // Clients must not see a level that the cluster is about to leave.
        if (this.#monitor.isBetweenLevels) void this.#monitor.finishUpgrade().then(becomeReady);
        else if (this.#isInitialLevelDue()) void this.#awaitInitialLevel().then(becomeReady);
        else if (this.#monitor.mayRaiseFeatureLevel) void this.#monitor.check().then(becomeReady);
        else becomeReady();
      },
    );
  }

  /** Starts the lease clock and checks the member versions immediately after an election win. */
  becameLeader(): void {
    this.#leaseTicker.observeTerm();
    void this.#monitor.check();
  }

  /** See `EtcdServer.syncAfterClockJump`. */
  syncAfterClockJump(jumpMs: number): void {
    const { stack } = this.#deps;
    // The next tick covers the rest.
    if (stack.cluster.featureLevel > 0)
      stack.store.leases.skipClock(Math.max(0, jumpMs - LEASE_LIMITS.tickMs));
    this.#sync();
  }

  /** See `VersionMonitor.raiseFeatureLevel`. */
  raiseFeatureLevel(level: SelectedLevel): Promise<void> {
    return this.#monitor.raiseFeatureLevel(level, this.#deps.stack.store.index);
  }

  /** Returns the reason why the cluster cannot rise to the newest feature level, or null. */
  levelObstacle(): string | null {
    return this.#monitor.obstacle(MAX_FEATURE_LEVEL);
  }

  /** Raises the cluster to level 3, or a new one to level 4 if a joiner supports that. Does nothing from level 3 on. */
  raiseToKvMode(joinerLevel: number): Promise<void> {
    const { stack, levelGoal } = this.#deps;
    const isDue = stack.cluster.featureLevel === 0 && levelGoal() === MAX_FEATURE_LEVEL;
    return this.raiseFeatureLevel(isDue && joinerLevel >= MAX_FEATURE_LEVEL ? MAX_FEATURE_LEVEL : BASE_LEVEL);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.stop();
    this.#cancelBacklogTick?.();
  }

  #sweep(): void {
    const { stack, maintenance } = this.#deps;
    stack.floorAgreement.tick();
    stack.proposals.sweep();
    stack.memory.tick();
    this.#directorySweeper.sweep();
    // Until the member has published, it may still be replaying or catching up to a higher level.
    if (this.#monitor.isBetweenLevels && !this.#isPublishing) void this.#monitor.finishUpgrade();
    if (!stack.leadership.isOwn) return;
    maintenance.tick();
    this.#leaseExpirer.sweep();
    if (this.#cancelBacklogTick === null) this.#drainLeaseBacklog(null);
    if (this.#monitor.mayRaiseFeatureLevel) void this.#monitor.check();
  }

  /** Whether this member has created the cluster for a higher level, and all the other founders have started. */
  #isInitialLevelDue(): boolean {
    const { config, started, stack, levelGoal } = this.#deps;
    if (started.founding === undefined || stack.cluster.featureLevel > 0 || levelGoal() === 0) return false;
    return started.founding === "auto" || waitsForFounders(config, started) || this.#monitor.isUnobstructed;
  }

  /** Waits for the leader to raise the level. The wait is limited, because a quorum must serve if a founder fails. */
  async #awaitInitialLevel(): Promise<void> {
    const { config, clock } = this.#deps;
    const deadlineMs = clock.now() + requestTimeoutMs(config);
    while (this.#isInitialLevelDue() && clock.now() < deadlineMs && !this.#isStopped) {
      if (this.#monitor.mayRaiseFeatureLevel) void this.#monitor.check();
      const timeout = new Promise<void>((resolve) => void clock.after(PERIOD_MS, resolve));
      await Promise.race([this.#whenApplied(), timeout]);
    }
  }

  #maybeAnnounce(): void {
    const { config, stack } = this.#deps;
    if (config.initialClusterState !== "auto") return;
    void announceCluster(config, stack.cluster.members());
    void this.#maybeRecordToken();
  }

  async #publish(known: () => Member | null, onPublished: () => void): Promise<void> {
    const { config, clock, logger, stack, levelGoal } = this.#deps;
    this.#isPublishing = true;
    await publish({
      id: stack.id,
      clusterId: stack.cluster.id,
      name: config.name,
      clientUrls: publishedUrls(config.advertiseClientUrls),
      marks: () => ({
        isShortScale: publishesShortScale(stack.store),
        raisesLevel: stack.cluster.featureLevel === 0 && [MAX_FEATURE_LEVEL, "pending"].includes(levelGoal()),
      }),
      proposals: stack.proposals,
      logger,
      isStopped: () => this.#isStopped,
      whenLeaderKnown: async () => {
        await stack.leadership.waitUntilReady();
        await stack.firstContact?.finish();
        while (!this.#knowsIndexScale()) await Promise.race([this.#whenApplied(), stack.whenRestored()]);
      },
      whenRestored: () => stack.whenRestored(),
      onPublished,
      known,
      pause: () => new Promise((resolve) => clock.after(PUBLISH_RETRY_MS, resolve)),
    });
    this.#isPublishing = false;
  }

  /** Whether the member has applied enough to tell a new cluster from an older one. */
  #knowsIndexScale(): boolean {
    const { id, cluster, replay, store } = this.#deps.stack;
    return replay.isDone && (store.peekNode(`${MEMBERS}/${id}`) !== null || cluster.isRemoved(id));
  }

  #whenApplied(): Promise<void> {
    return new Promise((resolve) => {
      const unsubscribe = this.#deps.stack.node.on("applied", () => {
        unsubscribe();
        resolve();
      });
    });
  }

  /** etcd rejects unknown keys of a member, so the record waits for feature level 3. */
  async #maybeRecordToken(): Promise<void> {
    const { config, logger, stack } = this.#deps;
    const { cluster } = stack;
    if (
      this.#isPublishing ||
      cluster.featureLevel === 0 ||
      cluster.members().length < 2 ||
      cluster.member(stack.id) === null
    )
      return;
    this.#isPublishing = true;
    await recordToken(stack, stack.id, hashToken(config)).catch((error: unknown) =>
      logger.debug("failed to record the cluster token; retrying", { reason: reasonOf(error) }),
    );
    this.#isPublishing = false;
  }

  /**
   * Republishes this member's name and client URLs if they were overwritten, which a process started from a
   * copy of its data directory does. Otherwise health checks would query the wrong URL, and could report this
   * member as healthy while it is down.
   */
  #correctAttributes(): void {
    const { config, stack } = this.#deps;
    const member = stack.cluster.member(stack.id);
    if (this.#isPublishing || member === null) return;
    const known = attributesJson(member.name, member.clientUrls);
    if (known === attributesJson(config.name, publishedUrls(config.advertiseClientUrls))) return;
    void this.#publish(
      () => null, // not a rename, so do not warn
      () => undefined,
    );
  }

  /**
   * Proposes the leader's time and lease tick. They alone drive expiry, so all members expire the same keys
   * at the same index. A restored cluster gets its index floor first, because an expiry takes an index.
   */
  #sync(): void {
    const { stack, clock } = this.#deps;
    if (!stack.leadership.isOwn || stack.floorAgreement.isPending) return;
    const leaseTickMs = stack.cluster.featureLevel > 0 ? this.#leaseTicker.tick() : 0;
    // Fire and forget: the next SYNC makes up for a lost time, and a lost tick only extends the leases.
    stack.node.submit(encodeSync(clock.unixNanos(), leaseTickMs));
  }

  /**
   * Proposes extra ticks while leases are due, because one tick expires a limited number of keys. These ticks also
   * count only elapsed time, so no lease expires early. Each waits until the lease clock has moved on from
   * `previousClockMs`, so that they do not pile up if commits are slow.
   */
  #drainLeaseBacklog(previousClockMs: number | null): void {
    const { stack, clock } = this.#deps;
    const { hasBacklog, clockMs } = stack.store.leases;
    this.#cancelBacklogTick = null;
    if (!hasBacklog || !stack.leadership.isOwn) return;
    this.#cancelBacklogTick = clock.after(LEASE_BACKLOG_INTERVAL_MS, () => this.#drainLeaseBacklog(clockMs));
    if (clockMs !== previousClockMs) this.#sync();
  }

  #maybeResumeUpgrade(): void {
    // Until the member has published, it may still be replaying or catching up to the upgrade.
    if (!this.#isPublishing) void this.#monitor.resumeUpgrade(this.#deps.stack.formatGuard.formatLevel);
  }

  async #purge(): Promise<void> {
    if (this.#isPurging) return;
    this.#isPurging = true;
    const { config, stack, fileReach } = this.#deps;
    try {
      // The history needs the snapshot after a gap in the WAL, so the gap must be known first.
      if (config.keepsHistory === true && stack.cluster.featureLevel > 0) await this.#updateReach();
      await stack.purge(config, fileReach?.gapIndex);
      if (!this.#isStopped) await stack.checkWalOnDisk();
    } catch (error) {
      // Old files are harmless, and the next round retries. A failing disk is detected by WAL writes.
      const reason = reasonOf(error);
      if (!this.#isStopped)
        this.#deps.logger.warn("failed to purge old WAL and snapshot files", {
          code: "purge-failed",
          reason,
        });
    } finally {
      this.#isPurging = false;
      fileReach?.purged();
    }
  }

  async #updateReach(): Promise<void> {
    const { fileReach, logger } = this.#deps;
    // A purge can remove a file during the search, which is then repeated.
    await fileReach
      ?.update()
      .catch((error: unknown) =>
        logger.debug("cannot find the start of the history", { reason: reasonOf(error) }),
      );
  }

  async #serverVersionOf(member: Member): Promise<string | null> {
    const { logger, config } = this.#deps;
    const options: FetchOptions = { timeoutMs: requestTimeoutMs(config), ...dialOptions(config) };
    for (const url of member.peerUrls) {
      try {
        const { server } = await fetchVersion(url, options);
        this.#unreachable.delete(member.id);
        return server;
      } catch (error) {
        logger.debug("cannot get the version of a member", {
          member: member.id,
          url,
          reason: reasonOf(error),
        });
      }
    }
    if (!this.#unreachable.has(member.id))
      logger.warn("cannot get the version of a member", {
        code: "member-version-unavailable",
        member: member.id,
        name: member.name,
      });
    this.#unreachable.add(member.id);
    return null;
  }
}
