// A running member: its API for clients and operators. replication/raft-stack.ts wires up the components below it.

import { randomInt } from "node:crypto";
import { NONE, type NodeId } from "@kv/raft";
import type { HttpHandler } from "@kv/rafthttp";
import { ErrorCode, EtcdError, type NodeFields, type StoreStats } from "@kv/store";
import { nodeFileSystem } from "@kv/wal";
import { detectSplitBrain } from "../guards/split-brain.ts";
import { AUTH_ENABLED_PATH } from "../entries/auth-paths.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { knowsNoMembers, pollMembers } from "./fetch-members.ts";
import type { ProbeContext } from "../cluster/probe-peers.ts";
import { StartReadiness } from "./readiness.ts";
import { waitUntilReady } from "../api/wait-ready.ts";
import { LifecycleLog } from "./lifecycle-log.ts";
import type { Clock } from "../runtime/clock.ts";
import { RELEASE, releaseOf, requestTimeoutMs, type ServerConfig } from "../config/config.ts";
import { BackgroundTasks } from "./background-tasks.ts";
import { settingChecks } from "../diagnostics/setting-checks.ts";
import { HealthMonitor } from "../diagnostics/health-monitor.ts";
import { peerHandler } from "../http/peer-handler.ts";
import { FileReach } from "../maintenance/file-reach.ts";
import { FileServer } from "../maintenance/file-server.ts";
import type { FileService } from "../api/files-api.ts";
import { MemberMaintenance } from "../maintenance/maintenance.ts";
import type { Maintenance } from "../api/maintenance-api.ts";
import { capacityOf, collectMetrics, type Counts } from "./collect-metrics.ts";
import type { ServerMetrics } from "../stats/metrics.ts";
import { memberStatus } from "../cluster/member-status.ts";
import { statusPoller } from "../cluster/status-poller.ts";
import { shownToClients } from "../cluster/placeholder-urls.ts";
import { DivergenceCheck } from "../guards/log-divergence.ts";
import { pendingInitialLevel } from "./version-monitor.ts";
import { JoinCoordinator } from "./join-coordinator.ts";
import { Reconfigurer } from "./reconfigurer.ts";
import { recoveryEpochOf } from "../replication/recovery/recovery-epoch.ts";
import { RaftStack } from "../replication/raft-stack.ts";
import type { Request } from "../entries/v2/request.ts";
import type {
  ConfirmAccess,
  RequestContext,
  FollowerStats,
  Member,
  MemberProbeResult,
  RaftStatus,
  Readiness,
  SelfStats,
  Server,
} from "../api/server-api.ts";
import type { Result } from "../entries/v2/result.ts";
import { Stats } from "../stats/stats.ts";
import { MAX_FEATURE_LEVEL } from "../config/feature-level.ts";
import { takeoverOf } from "../auth/takeover-record.ts";
import { clusterVersionOf } from "../cluster/versions.ts";
import type { LeaseService, TxnService } from "../api/txn-api.ts";
import { TxnProposer } from "../propose/txn-proposer.ts";
import { requestLimiter } from "../memory/request-limiter.ts";
import { V3Proposer } from "../propose/v3-proposer.ts";
import type { V3Service } from "../api/v3-api.ts";
import { applyStallDetector } from "../streams/apply-stall.ts";
import type { LocalState } from "../api/local-state.ts";
import type { UsageService } from "../api/usage-api.ts";
import { capacityChecks } from "../usage/capacity-checks.ts";
import { MemberUsage } from "../usage/member-usage.ts";
import { Dispatcher } from "./dispatcher.ts";
import type { HistoryStart, IndexAges } from "../api/status-api.ts";
import type { ServerDeps } from "./server-deps.ts";
import { Shutdown, type StopReason } from "./shutdown.ts";
import { setAsideIfReplaced } from "./replaced-data.ts";

// A healthy cluster applies a SYNC entry every 500 ms. Missing three of them counts as unhealthy.
const HEALTHY_WITHIN_MS = 1_500;

/** A running member. */
export class EtcdServer implements Server, AsyncDisposable {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  /** The handler to mount on the peer listeners. */
  readonly peerHandler: HttpHandler;
  /** Resolves when the member has stopped, or rejects with the fatal error that stopped it. */
  readonly stopped: Promise<StopReason>;
  readonly readiness: Readiness;
  readonly txn: Required<TxnService>;
  readonly leases: LeaseService;
  /** @internal */
  readonly v3: V3Service;
  readonly localState: LocalState;
  /** @internal */
  readonly usage: UsageService;
  /** @internal */
  readonly files: FileService | undefined;

  readonly #config: ServerConfig;
  readonly #clock: Clock;
  readonly #lifecycle: LifecycleLog;
  readonly #stats: Stats;
  readonly #stack: RaftStack;
  readonly #tasks: BackgroundTasks;
  readonly #maintenance: MemberMaintenance;
  readonly #fileReach: FileReach | undefined;
  readonly #reconfigurer: Reconfigurer;
  readonly #readiness: StartReadiness;
  readonly programVersion: string | undefined;
  readonly #pollStatuses: ReturnType<typeof statusPoller>;
  readonly #divergence: DivergenceCheck;
  readonly #probeContext: ProbeContext;
  readonly #dispatcher: Dispatcher;
  readonly #shutdown: Shutdown;
  readonly #counts: Counts = { reads: 0, recursiveReads: 0, watches: 0, leaderChanges: 0 };

  /**
   * Use `createServer`.
   *
   * @internal
   */
  constructor(config: ServerConfig, started: Bootstrapped, deps: ServerDeps & { readonly clock: Clock }) {
    const { clock, fileSystem = nodeFileSystem } = deps;
    const logger = deps.logger.child({ pkg: "etcdserver" });
    this.id = started.id;
    this.clusterId = started.clusterId;
    this.#config = config;
    this.#clock = clock;
    this.#lifecycle = new LifecycleLog(deps.logger);
    this.#shutdown = new Shutdown({
      clock,
      log: this.#lifecycle,
      stack: () => this.#stack,
      stopTasks: () => {
        this.#tasks.stop();
        this.#maintenance.stop();
      },
      stopReadiness: () => this.#readiness.stop(),
      setAsideIfReplaced: () =>
        setAsideIfReplaced({
          ...started,
          members: this.members(),
          config,
          clock,
          logger,
          fileSystem,
          random,
        }),
    });
    this.stopped = this.#shutdown.stopped;
    this.#stats = new Stats(config.name, this.id, clock);
    this.#lifecycle.started(started, this.version);
    const abort = (error: unknown): void => this.#shutdown.abort(error);
    const random = deps.random ?? ((n) => randomInt(n));
    const isCancelled = (): boolean => this.#shutdown.isClosing;
    this.#probeContext = { id: this.id, clusterId: this.clusterId, config, clock, isCancelled };
    this.#divergence = new DivergenceCheck({
      ...this.#probeContext,
      clock,
      logger,
      config,
      random,
      started,
      learners: () => this.learners(),
      leader: () => this.leader,
      isEtcd: (id) => this.#stack.transport.dialect(id) === "etcd2",
      isHealthy: () => this.isHealthy(),
      members: () => this.members().filter(({ id }) => !this.#stack.isRemoved(id)),
      deliver: (message) => this.#stack.inbox.receive(message),
      onFatal: abort,
    });
    this.#stack = new RaftStack(config, started, {
      logger,
      rootLogger: deps.logger,
      clock,
      random,
      stats: this.#stats,
      readCount: () => this.#counts.reads + this.#counts.recursiveReads,
      abort,
      divergence: this.#divergence,
      events: {
        onFatal: (error) => this.#shutdown.fatal(error),
        onHashRequest: () => this.#maintenance.verifier.hashRequested(),
        onRemoved: (by) => this.#shutdown.removed(by),
        onLeader: (leader, term) => this.#leaderChanged(leader, term),
        onVersion: (version, previous) => this.#lifecycle.versionSet(version, previous),
      },
    });
    this.#maintenance = new MemberMaintenance({
      config,
      clock,
      logger,
      stack: this.#stack,
      addMember: (peerUrls, learner) => this.#reconfigurer.add(peerUrls, learner),
      promoteMember: (id) => this.#reconfigurer.promote(id),
    });
    const { listFiles } = started.storage;
    this.files =
      listFiles &&
      new FileServer({
        listFiles,
        clock,
        timeoutMs: requestTimeoutMs(config),
        appliedIndex: () => this.raftIndex,
        savedIndex: () => this.#stack.node.status().unstableOffset - 1,
      });
    this.#fileReach =
      listFiles &&
      new FileReach({
        listFiles,
        clock,
        restoredIndex: () => this.#stack.restoredIndex,
        isStopped: () => this.#shutdown.isClosing,
      });
    this.#readiness = new StartReadiness({
      clock,
      timeoutMs: requestTimeoutMs(config),
      leaderlessTimeoutMs: 2 * config.electionMs,
      hasLeader: () => this.leader !== NONE,
      hasOwnState: () => this.#stack.hasOwnState,
      isSuspended: () => this.#stack.firstContact?.isWaiting === true,
    });
    this.readiness = this.#readiness;
    this.#dispatcher = new Dispatcher(this.#stack, this.#readiness, this.#counts, config.electionMs);
    this.#reconfigurer = new Reconfigurer({
      server: this,
      config,
      clock,
      stack: this.#stack,
      readiness: this.#readiness,
      isClosing: () => this.#shutdown.isClosing,
      isRemoved: () => this.#shutdown.isRemoved,
    });
    const { store, proposals, memory, quotas } = this.#stack;
    const proposerDeps = { server: this, store, proposals, budget: memory.budget, clock, random };
    this.txn = this.leases = new TxnProposer(proposerDeps);
    const limits = requestLimiter(config, memory.budget, logger);
    this.v3 = new V3Proposer(proposerDeps, limits);
    const usage = new MemberUsage({ server: this, stack: this.#stack, config, clock, random });
    this.usage = usage;
    const isStalled = applyStallDetector({
      electionMs: config.electionMs,
      now: () => clock.now(),
      isHealthy: () => this.isHealthy(),
      appliedAtMs: () => this.#stack.appliedAtMs,
    });
    this.localState = {
      store,
      clock,
      outage: () => {
        if (this.#shutdown.isClosing || this.#stack.node.status().isFailed) return "stopping";
        return this.#stack.leadership.leaderlessMs >= 2 * config.electionMs || isStalled()
          ? "no-leader"
          : null;
      },
    };
    const initialLevel = (): number => pendingInitialLevel(started.initialLevel ?? 0, this.#stack);
    this.peerHandler = peerHandler(this, this.#stack.raftHandler, {
      // The initial members of a new cluster query each other before there is a leader, and all have the same
      // member list, so they need not wait for readiness.
      readiness: started.peers === null ? this.#readiness : null,
      status: () => ({
        ...memberStatus(this, clock.unixMs()),
        memoryBudgetBytes: memory.budget.advertisedBytes,
        enforcesQuotas: true,
        supportsRanges: true,
        ...(takeoverOf(this) !== null && { isTakenOver: true }),
      }),
      clients: () => ({ id: this.id, clients: usage.clients.report() }),
      past: () => this.#divergence.report(),
      loggedMembers: () => this.#stack.loggedMembers(),
      joins: new JoinCoordinator({ server: this, config, clock, logger, stack: this.#stack, initialLevel }),
      auditLog: deps.auditLog,
      hash: (raftIndex) => this.#maintenance.verifier.report(raftIndex),
      members: () => this.#stack.cluster.members(),
      clusterVersion: () => this.#stack.cluster.version,
    });
    this.programVersion = deps.programVersion;
    this.#pollStatuses = statusPoller(this, {
      clock,
      logger,
      config,
      inactiveSince: (id) => this.#stack.transport.inactiveSince(id),
    });
    const builtInChecks = [
      ...capacityChecks(store, memory.budget, quotas),
      ...settingChecks(config, initialLevel),
    ];
    this.#tasks = new BackgroundTasks({
      config,
      clock,
      logger,
      stack: this.#stack,
      health: new HealthMonitor({ server: this, config }, { ...deps, logger, builtInChecks }),
      maintenance: this.#maintenance,
      fileReach: this.#fileReach,
      initialLevel,
      learnLogId: () => this.#divergence.learnLogId(),
      onPublished: () => this.#readiness.becomeReady(),
    });
    void detectSplitBrain(started.previousPeers ?? [], this.#probeContext, logger);
    if (knowsNoMembers(started)) void this.#discoverMembers();
  }

  /** @internal Whether the stopped member has moved its data aside, so that its next start rejoins. */
  get mayRejoin(): boolean {
    return this.#shutdown.mayRejoin;
  }

  get leader(): NodeId {
    return this.#stack.leadership.leader;
  }

  get etcdIndex(): number {
    return this.#stack.store.index;
  }

  get raftIndex(): number {
    return this.#stack.applier.index;
  }

  get raftTerm(): number {
    return this.#stack.applier.term;
  }

  /** @internal */
  indexAges(nowMs: number): IndexAges {
    return this.#stack.applier.indexTimes.ages(nowMs);
  }

  get version(): string {
    return releaseOf(this.#config).version;
  }

  get clusterVersion(): string | null {
    // Clients of the v2 API choose their behaviour by this version. Only peers see that of a feature level.
    return this.featureLevel > 0 ? clusterVersionOf(RELEASE.version) : this.#stack.cluster.version;
  }

  get featureLevel(): number {
    return this.#stack.cluster.featureLevel;
  }

  /** @internal */
  get logId(): string | null {
    return this.#divergence.logId.value;
  }

  /** @internal */
  get recoveryEpoch(): number {
    return recoveryEpochOf(this.#stack.store);
  }

  /** @internal */
  get capacity(): Server["capacity"] {
    return capacityOf(this.metrics());
  }

  /** @internal */
  get historyStart(): HistoryStart {
    const [first] = this.#stack.store.changes.timestamps();
    return { changeLogMs: first?.unixMs ?? null, filesMs: this.#fileReach?.startMs ?? null };
  }

  get maintenance(): Maintenance {
    return this.#maintenance;
  }

  members(): readonly Member[] {
    return this.#stack.cluster.members().map(shownToClients);
  }

  /** Returns the non-voting members. */
  learners(): readonly NodeId[] {
    return this.#stack.node.appliedConfState.learners;
  }

  /**
   * Returns the skew-adjusted time that is used to compute a `ttl` in responses, the same as for requests.
   * Clients write a key back with its remaining TTL. With two different clocks, each update would extend it.
   *
   * @internal
   */
  expiryNanos(): bigint {
    return this.#stack.proposals.adjustForClockSkew(this.#clock.unixNanos());
  }

  do(request: Request, context?: RequestContext): Result | Promise<Result> {
    return this.#dispatcher.do(request, context);
  }

  readBarrier(context?: RequestContext): Promise<void> {
    return this.#dispatcher.readBarrier(context);
  }

  names(path: string): readonly string[] {
    this.#counts.reads++;
    return this.#stack.store.names(path);
  }

  file(path: string, valueUnitsMax: number): NodeFields | null {
    const file = this.#stack.store.file(path, valueUnitsMax);
    if (file !== null) this.#counts.reads++;
    return file;
  }

  peek(path: string): string | null {
    return this.#stack.store.peek(path);
  }

  isHealthy(): boolean {
    if (!this.#readiness.isReady || this.leader === NONE) return false;
    // A follower may receive the leader's entries while its own proposals are lost.
    if (this.#stack.proposals.stalledMs >= HEALTHY_WITHIN_MS) return false;
    if (this.#clock.now() - this.#stack.appliedAtMs < HEALTHY_WITHIN_MS) return true;
    // An etcd 3 leader proposes SYNC only while keys have TTLs, so an idle raft log does not indicate a
    // stall.
    const isLedByEtcd = this.leader !== this.id && this.#stack.transport.dialect(this.leader) !== "kv";
    return this.#config.etcd3Peers && isLedByEtcd && this.#stack.hasOwnState;
  }

  addMember(peerUrls: readonly string[]): Promise<Member> {
    return this.#reconfigurer.add(peerUrls, null);
  }

  /** @internal */
  addConfirmedMember(peerUrls: readonly string[], confirm: ConfirmAccess): Promise<Member> {
    return this.#reconfigurer.add(peerUrls, null, false, confirm);
  }

  /** @internal */
  addCheckedMember(
    peerUrls: readonly string[],
    isLearner: boolean,
    confirm?: ConfirmAccess,
  ): Promise<Member> {
    return this.#reconfigurer.add(peerUrls, isLearner ? { autoPromote: false } : null, true, confirm);
  }

  removeMember(id: NodeId): Promise<void> {
    return this.#reconfigurer.remove(id);
  }

  /** @internal */
  removeConfirmedMember(id: NodeId, confirm: ConfirmAccess): Promise<void> {
    return this.#reconfigurer.remove(id, confirm);
  }

  updateMember(id: NodeId, peerUrls: readonly string[]): Promise<void> {
    return this.#reconfigurer.update(id, peerUrls);
  }

  async raiseFeatureLevel(level: number): Promise<void> {
    if (!Number.isInteger(level) || level < 0 || level > MAX_FEATURE_LEVEL)
      throw new EtcdError(ErrorCode.InvalidField, `level must be from 0 to ${MAX_FEATURE_LEVEL}`, 0);
    if (!this.#readiness.mayRead) await waitUntilReady(this.#readiness, undefined);
    await this.#tasks.raiseFeatureLevel(level);
  }

  selfStats(): SelfStats {
    return this.#stats.self();
  }

  leaderStats(): ReadonlyMap<NodeId, FollowerStats> | null {
    return this.#stack.leadership.isOwn ? this.#stats.followers() : null;
  }

  storeStats(): StoreStats {
    return this.#stack.store.stats();
  }

  raftStatus(): RaftStatus {
    return this.#stack.node.status();
  }

  memberStatuses(): Promise<ReadonlyMap<NodeId, MemberProbeResult>> {
    return this.#pollStatuses();
  }

  /** @deprecated Use `memberStatuses`. */
  askMembers(): Promise<ReadonlyMap<NodeId, MemberProbeResult>> {
    return this.memberStatuses();
  }

  /** Returns the metrics since the start. The histograms are live objects; the other values are copies. */
  metrics(): ServerMetrics {
    const { backups, verifier } = this.#maintenance;
    return {
      ...collectMetrics(this.#stack, this.#stats, this.#counts),
      lastBackupMs: backups.lastSuccessMs,
      historyStart: this.historyStart,
      hasStateMismatch: verifier.hasMismatch,
      isAuthEnabled: this.peek(AUTH_ENABLED_PATH) === "true",
    };
  }

  /**
   * Shuts down gracefully: transfers leadership, waits for pending requests, finishes the WAL write in
   * progress and releases the data directory. Idempotent.
   *
   * Requests are still served during the first two steps, so stop accepting clients first. Both steps end
   * early if the peers are disconnected.
   */
  close(): Promise<void> {
    return this.#shutdown.close("closed");
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #leaderChanged(leader: NodeId, term: number): void {
    this.#lifecycle.leaderChanged(this.id, { previous: this.leader, leader, term });
    if (leader === NONE) return;
    this.#counts.leaderChanges++;
    if (leader !== this.id) return this.#divergence.guard.compareWith(leader);
    this.#stats.becameLeader();
    // This callback runs inside raft's loop, where nothing can be proposed.
    this.#clock.defer(() => this.#tasks.becameLeader());
  }

  async #discoverMembers(): Promise<void> {
    const isCancelled = (): boolean => this.#shutdown.isClosing || this.members().length > 0;
    const members = await pollMembers({ ...this.#probeContext, isCancelled });
    if (members !== null && !isCancelled()) this.#stack.learnMembers(members);
  }
}
