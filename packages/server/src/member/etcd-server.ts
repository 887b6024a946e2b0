// A running member: its API for clients and operators. replication/raft-stack.ts wires up the components below it.

import { NONE, type NodeId } from "@kv/raft";
import type { HttpHandler } from "@kv/rafthttp";
import { ErrorCode, EtcdError, type NodeFields, type StoreStats } from "@kv/store";
import { SESSIONS_LEVEL } from "@kv/store/internal";
import type { FileService } from "../api/files-api.ts";
import type { LocalState } from "../api/local-state.ts";
import type { Maintenance } from "../api/maintenance-api.ts";
import type {
  AddMemberOptions,
  MemberChangeOptions,
  RequestContext,
  FollowerStats,
  Member,
  MemberProbeResult,
  RaftStatus,
  Readiness,
  SelfStats,
  MemberServer,
} from "../api/server-api.ts";
import type { DiskStatus, HistoryStart, IndexAges, QuorumFault } from "../api/status-api.ts";
import type { LeaseService, TxnService } from "../api/txn-api.ts";
import type { UsageService } from "../api/usage-api.ts";
import type { V3Service } from "../api/v3-api.ts";
import { waitUntilReady } from "../api/wait-ready.ts";
import { MemberProber } from "../cluster/member-prober.ts";
import type { ProbeContext } from "../cluster/probe-peers.ts";
import { initialLevelOf, releaseOf, type ServerConfig } from "../config/config.ts";
import { MAX_FEATURE_LEVEL, selectedLevel, V3_LEVEL } from "../config/feature-level.ts";
import { HealthMonitor } from "../diagnostics/health-monitor.ts";
import { settingChecks } from "../diagnostics/setting-checks.ts";
import type { Request } from "../entries/v2/request.ts";
import type { Result } from "../entries/v2/result.ts";
import { DivergenceCheck } from "../guards/log-divergence.ts";
import { detectSplitBrain } from "../guards/split-brain.ts";
import { MemberMaintenance } from "../maintenance/maintenance.ts";
import { requestLimiter } from "../memory/request-limiter.ts";
import { TxnProposer } from "../propose/txn-proposer.ts";
import { V3Proposer } from "../propose/v3-proposer.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { RaftStack } from "../replication/raft-stack.ts";
import { recoveryEpochOf } from "../replication/recovery/recovery-epoch.ts";
import type { Clock } from "../runtime/clock.ts";
import type { ServerMetrics } from "../stats/metrics.ts";
import { levelGoalOf, type LevelGoal } from "../cluster/founders.ts";
import { capacityChecks } from "../usage/capacity-checks.ts";
import { MemberUsage } from "../usage/member-usage.ts";
import { BackgroundTasks } from "./background-tasks.ts";
import { Dispatcher } from "./dispatcher.ts";
import { knowsNoMembers, pollMembers } from "./fetch-members.ts";
import { JoinCoordinator } from "./join-coordinator.ts";
import { LifecycleLog } from "./lifecycle-log.ts";
import { LocalMember } from "./local-member.ts";
import { memberContext, type MemberContext } from "./member-context.ts";
import { createLocalState, createPeerHandler, createReadiness, openFiles } from "./member-parts.ts";
import { Reconfigurer } from "./reconfigurer.ts";
import { setAsideIfReplaced } from "./replaced-data.ts";
import type { ServerDeps } from "./server-deps.ts";
import { Shutdown, type StopReason } from "./shutdown.ts";

/** A running member. */
export class EtcdServer implements MemberServer, AsyncDisposable {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  /** The handler to mount on the peer listeners. */
  readonly peerHandler: HttpHandler;
  /** Resolves when the member has stopped, or rejects with the fatal error that stopped it. */
  readonly stopped: Promise<StopReason>;
  readonly readiness: Readiness;
  readonly txn: TxnService;
  readonly leases: LeaseService;
  /** @internal */
  readonly v3: V3Service;
  readonly localState: LocalState;
  /** @internal */
  readonly usage: UsageService;
  /** @internal */
  readonly files: FileService | null;
  readonly programVersion: string | undefined;
  readonly reloadCount: number = 0;

  readonly #context: MemberContext;
  readonly #lifecycle: LifecycleLog;
  readonly #shutdown: Shutdown;
  readonly #divergence: DivergenceCheck;
  readonly #stack: RaftStack;
  readonly #maintenance: MemberMaintenance;
  readonly #local: LocalMember;
  readonly #dispatcher: Dispatcher;
  readonly #reconfigurer: Reconfigurer;
  readonly #prober: MemberProber;
  readonly #tasks: BackgroundTasks;

  /**
   * Use `createServer`.
   *
   * @internal
   */
  constructor(config: ServerConfig, started: Bootstrapped, deps: ServerDeps & { readonly clock: Clock }) {
    const context = (this.#context = memberContext(config, started, deps));
    const { clock, logger, random } = context;
    ({ id: this.id, clusterId: this.clusterId } = started);
    this.programVersion = deps.programVersion;

    // 1. Raft, and what stops it. In every step, only callbacks that run later may use a part below.
    this.#lifecycle = new LifecycleLog(deps.logger, config.replaceEtcd3);
    const shutdown = (this.#shutdown = this.#createShutdown());
    this.stopped = shutdown.stopped;
    this.#lifecycle.started(started, releaseOf(config).version);
    const probes = {
      id: this.id,
      clusterId: this.clusterId,
      config,
      clock,
      isCancelled: () => shutdown.isClosing,
    };
    const divergence = (this.#divergence = this.#createDivergenceCheck(probes));
    const stack = (this.#stack = this.#startRaft(divergence));

    // 2. Maintenance, readiness and the member's state.
    const maintenance = (this.#maintenance = new MemberMaintenance({
      ...context,
      stack,
      addMember: (peerUrls, learner) => this.#reconfigurer.add(peerUrls, learner),
      promoteMember: (id) => this.#reconfigurer.promote(id),
      faultOf: (id) => this.#prober.faultOf(id),
    }));
    const files = openFiles(context, stack, shutdown);
    const readiness = (this.readiness = createReadiness(context, stack));
    const local = (this.#local = new LocalMember(context, {
      stack,
      readiness,
      maintenance,
      fileReach: files?.reach,
    }));

    // 3. The services for clients.
    const { store, proposals, memory, quotas, transport } = stack;
    const dispatcher = (this.#dispatcher = new Dispatcher(
      stack,
      readiness,
      context.counts,
      config.electionMs,
    ));
    const readBarrier = (): Promise<void> => dispatcher.readBarrier();
    const prober = (this.#prober = new MemberProber({
      ...context,
      server: local,
      members: () => stack.cluster.members(),
      transport,
    }));
    this.#reconfigurer = new Reconfigurer({
      server: local,
      config,
      clock,
      stack,
      faultOf: (id) => prober.faultOf(id),
      readiness,
      readBarrier,
      shutdown,
    });
    const proposerDeps = { server: local, store, proposals, budget: memory.budget, clock, random };
    this.txn = this.leases = new TxnProposer(proposerDeps);
    this.v3 = new V3Proposer(proposerDeps, requestLimiter(config, memory.budget, logger));
    const usage = (this.usage = new MemberUsage({
      ...context,
      server: local,
      stack,
    }));
    this.localState = createLocalState(context, stack, local, shutdown);
    this.files = files?.server ?? null;

    // 4. The timers, the publish that makes the member ready, and the services for peers.
    const levelGoal = (): LevelGoal =>
      levelGoalOf(store, {
        self: this.id,
        requested: selectedLevel(config.featureLevel ?? 0),
        founding: started.founding,
        initial: initialLevelOf(config),
        formatLevel: stack.formatGuard.formatLevel,
      });
    const builtInChecks = [
      ...capacityChecks(store, memory.budget, quotas),
      ...settingChecks(config, {
        wantsUpgrade: () => levelGoal() !== 0,
        obstacle: () => this.#tasks.levelObstacle(),
      }),
    ];
    const tasks = (this.#tasks = new BackgroundTasks({
      ...context,
      stack,
      health: new HealthMonitor({ server: local, config }, { ...context, builtInChecks }),
      maintenance,
      fileReach: files?.reach,
      levelGoal,
      learnLogId: () => divergence.learnLogId(),
      onPublished: () => readiness.becomeReady(),
    }));
    const joins = new JoinCoordinator({
      ...context,
      stack,
      readiness,
      readBarrier,
      reconfigurer: this.#reconfigurer,
      tasks,
    });
    this.peerHandler = createPeerHandler(context, stack, local, { usage, divergence, maintenance, joins });
    void detectSplitBrain(started.previousPeers ?? [], probes, logger);
    if (knowsNoMembers(started)) void this.#discoverMembers(probes);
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
    return this.#local.version;
  }

  get clusterVersion(): string | null {
    return this.#local.clusterVersion;
  }

  get featureLevel(): number {
    return this.#stack.cluster.featureLevel;
  }

  get mode(): MemberServer["mode"] {
    return this.#stack.cluster.featureLevel === 0 ? "etcd" : "kv";
  }

  /** @internal */
  get writePosition(): number | null {
    return this.featureLevel >= SESSIONS_LEVEL ? this.#stack.store.sessions.position : null;
  }

  /** @internal */
  get hasV3Api(): boolean {
    return this.#stack.cluster.featureLevel >= V3_LEVEL;
  }

  /** @internal */
  get logId(): string | null {
    return this.#divergence.logId.value;
  }

  /** @internal Throws if an invariant of the log-ID guard is violated. For the simulator. */
  checkGuardInvariants(): void {
    this.#divergence.checkInvariants();
  }

  /** @internal */
  get recoveryEpoch(): number {
    return recoveryEpochOf(this.#stack.store);
  }

  /** @internal */
  get capacity(): MemberServer["capacity"] {
    return this.#local.capacity;
  }

  /** @internal */
  get historyStart(): HistoryStart {
    return this.#local.historyStart;
  }

  /** @internal */
  get diskStatus(): DiskStatus {
    return this.#local.diskStatus;
  }

  get maintenance(): Maintenance {
    return this.#maintenance;
  }

  members(): readonly Member[] {
    return this.#local.members();
  }

  /** Returns the non-voting members. */
  learners(): readonly NodeId[] {
    return this.#local.learners();
  }

  /**
   * Returns the skew-adjusted time that is used to compute a `ttl` in responses, the same as for requests.
   * Clients write a key back with its remaining TTL. With two different clocks, each update would extend it.
   *
   * @internal
   */
  expiryNanos(): bigint {
    return this.#stack.proposals.adjustForClockSkew(this.#context.clock.unixNanos());
  }

  /** @internal Whether leases are due that the latest tick has not expired. */
  get hasLeaseBacklog(): boolean {
    return this.#stack.store.leases.hasBacklog;
  }

  /** @internal Counts a jump of the clock against the leases, unlike a pause, and proposes SYNC. For the test server. */
  syncAfterClockJump(jumpMs: number): void {
    this.#tasks.syncAfterClockJump(jumpMs);
  }

  do(request: Request, context?: RequestContext): Result | Promise<Result> {
    return this.#dispatcher.do(request, context);
  }

  readBarrier(context?: RequestContext): Promise<void> {
    return this.#dispatcher.readBarrier(context);
  }

  /** @internal */
  noteStaleRead(): void {
    this.#context.counts.staleReads++;
  }

  names(path: string): readonly string[] {
    this.#context.counts.reads++;
    return this.#stack.store.names(path);
  }

  file(path: string, valueUnitsMax: number): NodeFields | null {
    const file = this.#stack.store.file(path, valueUnitsMax);
    if (file !== null) this.#context.counts.reads++;
    return file;
  }

  peek(path: string): string | null {
    return this.#stack.store.peek(path);
  }

  isHealthy(): boolean {
    return this.#local.isHealthy();
  }

  addMember(peerUrls: readonly string[], options: AddMemberOptions = {}): Promise<Member> {
    const learner = options.isLearner === true ? { autoPromote: false } : null;
    return this.#reconfigurer.add(peerUrls, learner, options.etcd3Checks, options.confirm);
  }

  removeMember(id: NodeId, options: MemberChangeOptions = {}): Promise<void> {
    return this.#reconfigurer.remove(id, options.confirm);
  }

  updateMember(id: NodeId, peerUrls: readonly string[]): Promise<void> {
    return this.#reconfigurer.update(id, peerUrls);
  }

  async raiseFeatureLevel(level: number): Promise<void> {
    if (!Number.isInteger(level) || level < 0 || level > MAX_FEATURE_LEVEL)
      throw new EtcdError(ErrorCode.InvalidField, `level must be from 0 to ${MAX_FEATURE_LEVEL}`, 0);
    if (!this.#local.readiness.mayRead) await waitUntilReady(this.#local.readiness, undefined);
    if (level > 0) await this.#tasks.raiseFeatureLevel(selectedLevel(level));
  }

  selfStats(): SelfStats {
    return this.#local.selfStats();
  }

  leaderStats(): ReadonlyMap<NodeId, FollowerStats> | null {
    return this.#local.leaderStats();
  }

  storeStats(): StoreStats {
    return this.#stack.store.stats();
  }

  raftStatus(): RaftStatus {
    return this.#local.raftStatus();
  }

  memberStatuses(): Promise<ReadonlyMap<NodeId, MemberProbeResult>> {
    return this.#prober.statuses();
  }

  /** @internal */
  quorumFaults(): Promise<ReadonlyMap<NodeId, QuorumFault | null>> {
    return this.#prober.faults();
  }

  /** Returns the metrics since the start. The histograms are live objects; the other values are copies. */
  metrics(): ServerMetrics {
    return this.#local.metrics();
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

  #createShutdown(): Shutdown {
    const context = this.#context;
    return new Shutdown({
      clock: context.clock,
      log: this.#lifecycle,
      stack: () => this.#stack,
      stopTasks: () => {
        this.#tasks.stop();
        this.#maintenance.stop();
      },
      stopReadiness: () => this.#local.readiness.stop(),
      setAsideIfReplaced: () =>
        setAsideIfReplaced({ ...context.started, ...context, members: this.members() }),
    });
  }

  #createDivergenceCheck(probes: ProbeContext): DivergenceCheck {
    return new DivergenceCheck({
      ...probes,
      ...this.#context,
      learners: () => this.learners(),
      isEtcd: (id) => this.#stack.transport.dialect(id) === "etcd2",
      isHealthy: () => this.isHealthy(),
      members: () => this.members().filter(({ id }) => !this.#stack.isRemoved(id)),
      deliver: (message) => this.#stack.inbox.receive(message),
      onFatal: (error) => this.#shutdown.abort(error),
    });
  }

  #startRaft(divergence: DivergenceCheck): RaftStack {
    const { config, started, counts } = this.#context;
    return new RaftStack(config, started, {
      ...this.#context,
      readCount: () => counts.reads + counts.recursiveReads,
      staleReadCount: () => counts.staleReads,
      abort: (error) => this.#shutdown.abort(error),
      divergence,
      events: {
        onFatal: (error) => this.#shutdown.fatal(error),
        onHashRequest: () => this.#maintenance.verifier.hashRequested(),
        onRemoved: (by) => this.#shutdown.removed(by),
        onLeader: (leader, term) => this.#leaderChanged(leader, term),
        onVersion: (version, previous) => this.#lifecycle.versionSet(version, previous),
      },
    });
  }

  #leaderChanged(leader: NodeId, term: number): void {
    this.#lifecycle.leaderChanged(this.id, { previous: this.leader, leader, term });
    if (leader === NONE) return;
    this.#context.counts.leaderChanges++;
    if (leader !== this.id) return this.#divergence.guard.compareWith(leader);
    this.#context.stats.becameLeader();
    // This callback runs inside raft's loop, where nothing can be proposed.
    this.#context.clock.defer(() => this.#tasks.becameLeader());
  }

  async #discoverMembers(probes: ProbeContext): Promise<void> {
    const isCancelled = (): boolean => this.#shutdown.isClosing || this.members().length > 0;
    const members = await pollMembers({ ...probes, isCancelled });
    if (members !== null && !isCancelled()) this.#stack.learnMembers(members);
  }
}
