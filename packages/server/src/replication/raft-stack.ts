// Wires up one raft stack: storage, raft driver, transport, store and membership. server.ts decides
// what to propose and when to stop.
//
//   proposals ──► RaftNode ──► Wal, Snapshotter
//       ▲           │ └──────► HttpTransport ──► peers
//    results        ▼
//       └──────── Applier ──► Store, Cluster
//
// The arrows show calls, not ordering. A leader replicates entries while it writes them; only votes and
// acknowledgements wait for the disk. A committed entry is applied once it is also on the local disk.

import type { NodeId, Snapshot } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import { fetchStatus, type HttpHandler, type HttpTransport } from "@kv/rafthttp";
import type { Store } from "@kv/store";
import { Applier } from "../apply/applier.ts";
import type { Bootstrapped } from "./bootstrapped.ts";
import { hasUnappliedConfChange, loggedMembers } from "../cluster/logged-members.ts";
import { Cluster } from "../cluster/cluster.ts";
import {
  dialOptions,
  releaseOf,
  requestTimeoutMs,
  limitChangeLog,
  type ServerConfig,
} from "../config/config.ts";
import { MemberMemory } from "../memory/member-memory.ts";
import { processLimits } from "../memory/process-limits.ts";
import { QuotaTable } from "../memory/quota-table.ts";
import { TimedSaves } from "./disk/disk-stall.ts";
import { FloorAgreement } from "./recovery/floor-agreement.ts";
import { FormatGuard } from "./disk/format-guard.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { Leadership } from "./leadership.ts";
import { prepareShutdown } from "./leader-transfer.ts";
import { InlineFsyncPolicy } from "./disk/inline-fsync.ts";
import { ConfChangeProposer } from "../propose/conf-change-proposer.ts";
import type { DurationHistogram } from "../stats/metrics.ts";
import { Proposals } from "../propose/proposals.ts";
import type { Member } from "../api/server-api.ts";
import { membershipObserver } from "./peers/membership-observer.ts";
import { openTransport } from "./peers/open-transport.ts";
import { Peers } from "./peers/peers.ts";
import { CompatMode } from "./peers/compat-mode.ts";
import { Snapshots } from "./snapshots.ts";
import { PreVoteFallback } from "./peers/prevote-fallback.ts";
import { withResolvers } from "../runtime/with-resolvers.ts";
import { levelOfWalFormat } from "../config/feature-level.ts";
import { RaftInbox } from "./raft-inbox.ts";
import { Replay } from "./replay.ts";
import { startNode } from "./start-node.ts";
import { HISTORY_SNAPSHOT_BYTES, HISTORY_WAL_BYTES } from "./disk/storage.ts";
import { checkTakeoverMtls } from "../auth/takeover-mtls.ts";
import { stateMachine } from "./state-machine.ts";
import type { RaftStackDeps } from "./raft-stack-deps.ts";
import { FirstContact } from "../guards/first-contact.ts";

/** The number of possible starting points for request IDs, which are 256 IDs apart. */
const REQUEST_ID_STARTS = 2 ** 40;

/** A running raft stack. It owns the WAL, the raft driver and the transport. */
export class RaftStack {
  readonly id: NodeId;
  readonly store: Store;
  readonly cluster: Cluster;
  readonly applier: Applier;
  readonly proposals: Proposals;
  readonly membership: ConfChangeProposer;
  readonly leadership: Leadership;
  readonly transport: HttpTransport;
  readonly node: RaftNode;
  readonly compatMode: CompatMode;
  readonly snapshots: Snapshots;
  readonly memory: MemberMemory;
  readonly quotas: QuotaTable;
  readonly floorAgreement: FloorAgreement;
  readonly formatGuard: FormatGuard;
  readonly replay: Replay;
  readonly inbox: RaftInbox;
  readonly disk: TimedSaves;
  /** Null if the member has published before this start. */
  readonly firstContact: FirstContact | undefined;
  readonly fsyncDurations: DurationHistogram;
  /** The time of the last apply, in monotonic milliseconds. */
  appliedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The raft index of the last snapshot from the leader since the start, or 0. */
  restoredIndex = 0;
  readonly #started: Bootstrapped;
  readonly #deps: RaftStackDeps;
  readonly #config: Pick<ServerConfig, "electionMs">;
  readonly #peers: Peers;
  readonly #preVoteFallback: PreVoteFallback;
  #nextRestore: PromiseWithResolvers<void> = withResolvers();

  constructor(config: ServerConfig, started: Bootstrapped, deps: RaftStackDeps) {
    const { clock, logger, events } = deps;
    this.replay = new Replay(started, () => this.#replayed());
    this.#started = started;
    const applied = started.memory.snapshot().meta;
    this.fsyncDurations = started.storage.fsyncDurations;
    const now = (): number => clock.now();
    const markedLevel = levelOfWalFormat(started.format);
    this.formatGuard = new FormatGuard({
      storage: started.storage,
      markedLevel,
      featureLevel: () => this.cluster.featureLevel,
      onMark: (level) => this.transport.requireFeatureLevel(level),
    });
    const stable = new InlineFsyncPolicy(this.formatGuard, deps.readCount, now);
    this.disk = new TimedSaves(stable, now, () => this.node.status().isSaving);
    this.#deps = deps;
    this.#config = config;
    this.id = started.id;
    this.store = started.store;
    this.floorAgreement = new FloorAgreement({
      id: this.id,
      store: this.store,
      memory: started.memory,
      spoolSnapshot: started.storage.spoolSnapshot,
      node: () => this.node,
      clock,
      logger,
      onFatal: events.onFatal,
    });
    this.store.changes.favorSmallEvents();
    limitChangeLog(this.store, config);
    this.cluster = new Cluster(started.clusterId, this.store, {
      onVersion: events.onVersion,
      ownVersion: releaseOf(config).version,
      forgetsNewerVersions: config.takeOverV3Data,
    });
    // Start at a random point, because the clock may repeat an earlier time, as on a board without an RTC
    // battery. A request with the ID of an existing entry would be applied in its place, on this member only.
    const ids = new IdGenerator(this.id, deps.random(REQUEST_ID_STARTS));
    const timeoutMs = requestTimeoutMs(config);
    this.leadership = new Leadership({
      id: this.id,
      electionMs: config.electionMs,
      now: () => clock.now(),
      activeSince: (id) => this.transport.activeSince(id),
      peers: () => this.#others().map((member) => member.id),
    });
    this.quotas = new QuotaTable(this.store);
    this.proposals = new Proposals({
      ids,
      timeoutMs,
      now: () => clock.now(),
      submit: (data) =>
        this.floorAgreement.isPending || this.snapshots.mustDelay(data.length)
          ? "dropped"
          : this.node.submit(data),
      term: () => this.node.term,
      leaderChecksTerm: () => this.transport.checksProposalTerm(this.leadership.leader),
      defer: (callback) => clock.defer(callback),
      timeoutCause: (startMs) => this.leadership.timeoutCause(startMs),
      admission: { gate: () => this.memory.gate, store: this.store },
      clockBehindMs: () => (this.leadership.isOwn ? 0 : deps.stats.clockBehindMs),
    });
    this.membership = new ConfChangeProposer({
      ids,
      timeoutMs,
      submit: (change) => (this.floorAgreement.isPending ? "dropped" : this.node.submitConfChange(change)),
      term: () => this.node.term,
      after: (delayMs, callback) => clock.after(delayMs, callback),
    });
    this.applier = new Applier(
      {
        store: this.store,
        cluster: this.cluster,
        ids,
        requests: this.proposals,
        membership: this.membership,
        members: membershipObserver({
          logger,
          peers: () => this.#peers,
          isLive: () => this.replay.isDone,
          onRemoved: (id) => this.#removed(id),
        }),
        onHashRequest: () => {
          if (this.replay.isDone) events.onHashRequest();
        },
        onForeignEntry: (index) =>
          logger.warn("skipped an entry that is not a v2 request", {
            code: "non-v2-entry",
            raftIndex: index,
          }),
      },
      applied,
    );
    this.snapshots = new Snapshots(
      {
        snapshotCount: config.snapshotCount,
        catchUpEntries: config.snapshotCatchUpEntries,
        logger,
        freeze: () => {
          deps.divergence.learnLogId(this.applier.index);
          return this.store.freezeWithLog();
        },
        savedEventCount: () =>
          this.store.changes.isDurable ? this.store.index - this.store.changes.startIndex : 0,
        featureLevel: () => this.cluster.featureLevel,
        confState: () => this.node.appliedConfState,
        save: (index, confState, state, keep) =>
          this.node.createSnapshot({ index, confState, data: state, ...keep }),
        logLimitBytes: () => this.memory.budget.limit.raftLogBytes,
        retainedLimitBytes: () => this.memory.budget.retainedLimitBytes,
        now: () => clock.now(),
        yieldLoop: () => this.#yieldLoop(),
        position: () => this.cluster.members().findIndex(({ id }) => id === this.id),
        sleep: (delayMs) => new Promise((resolve) => void clock.after(delayMs, resolve)),
        onFatal: events.onFatal,
      },
      applied.index,
      stateBytesOf(started.memory.snapshot()),
    );
    this.#preVoteFallback = new PreVoteFallback({
      electionMs: config.electionMs,
      leaderlessMs: () => this.leadership.leaderlessMs,
      transport: () => this.transport,
    });
    this.compatMode = new CompatMode({
      logger,
      others: () => this.#othersIfKnown(),
      dialect: (id) => this.transport.dialect(id),
      missesPreVotes: (id) => this.#preVoteFallback.has(id),
      setCompat: (compat) => this.node.setCompat(compat),
      defer: (callback) => clock.defer(callback),
    });
    this.inbox = new RaftInbox(this, this.#preVoteFallback, deps);
    const { stats, rootLogger } = deps;
    this.transport = openTransport(config, {
      id: this.id,
      cluster: this.cluster,
      receiver: this.inbox.receiver(started.storage),
      stats,
      clock,
      rootLogger,
    });
    // Older peers must not receive entries of that level, even before this member has applied the level.
    if (markedLevel > 0) this.transport.requireFeatureLevel(markedLevel);
    const isRemoved = (id: NodeId): boolean => this.isRemoved(id);
    this.#peers = new Peers({ own: this.id, transport: this.transport, logger, isRemoved });
    this.#connectKnownMembers();
    this.memory = new MemberMemory({
      limits: processLimits(),
      quotas: this.quotas,
      store: this.store,
      logger,
      now,
      peers: () => this.#others(),
      isConnectedKv: (id) => this.transport.dialect(id) === "kv" && this.transport.activeSince(id) !== null,
      fetchStatus: (url) =>
        fetchStatus(url, { timeoutMs, ...dialOptions(config), clusterId: started.clusterId }),
    });
    this.firstContact =
      started.firstStart &&
      new FirstContact({
        ...started.firstStart,
        id: started.id,
        clusterId: started.clusterId,
        config,
        clock,
        logger,
        loggedMembers: this.loggedMembers() ?? [],
        members: () => this.cluster.members(),
        deliver: (message) => this.inbox.step(message),
        onFatal: deps.abort,
      });
    const machine = stateMachine(this, {
      clock,
      yieldLoop: () => this.#yieldLoop(),
      onRestored: (index) => {
        checkTakeoverMtls(this.store, config);
        this.#restored(index);
      },
    });
    this.node = startNode(this, {
      ...deps,
      config,
      started,
      machine,
      preVoteFallback: this.#preVoteFallback,
    });
    this.replay.applied(applied.index);
  }

  /**
   * Whether this member has applied everything that it knows to be committed, and cannot learn more by
   * itself. False for a joining member, which has nothing yet, and for a single member, which is about to
   * elect itself and commit the rest of its log.
   */
  get hasOwnState(): boolean {
    const { index } = this.applier;
    return this.replay.isDone && index > 0 && index >= this.inbox.leaderCommit && !this.#isAlone;
  }

  /** Returns the estimated memory of the raft log entries that are in memory. Takes time linear in their number. */
  raftLogBytes(): number {
    return this.#started.memory.sizeBytes();
  }

  /** Whether a member has been removed, including by an entry that has not been replayed yet. */
  isRemoved(id: NodeId): boolean {
    return this.cluster.isRemoved(id) || this.replay.removes(id);
  }

  /** Returns the members according to the whole raft log, or null while a snapshot is being restored. */
  loggedMembers(): readonly Member[] | null {
    return loggedMembers(this.cluster.members(), this.applier.index, this.#started.memory);
  }

  hasUnappliedConfChange(): boolean {
    return hasUnappliedConfChange(this.applier.index, this.#started.memory);
  }

  /** Serves the transport's routes on the peer port. */
  readonly raftHandler: HttpHandler = (request) => {
    this.firstContact?.observe(request);
    return this.transport.handler(request);
  };

  /** Adds members that were learned from a peer, and connects to all known members. */
  learnMembers(known: readonly Member[]): void {
    this.cluster.learn(known);
    for (const member of known) this.#peers.addRemote(member);
    for (const member of this.#others()) this.#peers.add(member);
  }

  /** Resolves when the next snapshot from the leader has been restored. Never rejects. */
  whenRestored(): Promise<void> {
    return this.#nextRestore.promise;
  }

  /** Transfers leadership and waits for pending requests, within time limits. Call it before `close`. */
  async prepareShutdown(): Promise<void> {
    const { node, transport, leadership, proposals } = this;
    if (node.status().isFailed) return;
    const limits = { electionMs: this.#config.electionMs, requestTimeoutMs: requestTimeoutMs(this.#config) };
    await prepareShutdown({ node, transport, leadership, proposals, clock: this.#deps.clock, ...limits });
  }

  /**
   * Stops in an order that loses nothing: the driver finishes its write and closes the WAL before the
   * transport.
   */
  async close(): Promise<void> {
    await this.firstContact?.stop();
    await this.#deps.divergence.logId.settle();
    await this.snapshots.settle();
    await this.node.stop();
    await this.transport.close();
  }

  /**
   * Removes WAL segments and snapshots that are no longer needed.
   *
   * @throws {WalError}
   */
  async purge(config: ServerConfig, gapIndex: number = 0): Promise<void> {
    const { featureLevel } = this.cluster;
    const historyBytes = featureLevel > 0 && config.keepsHistory === true ? HISTORY_SNAPSHOT_BYTES : 0;
    const minWalBytes = featureLevel > 0 && config.keepsWalHistory === true ? HISTORY_WAL_BYTES : 0;
    for (const file of await this.#started.storage.purge({ ...config, gapIndex }, historyBytes, minWalBytes))
      this.#deps.logger.info("purged file", { file });
  }

  /**
   * Logs an error if the WAL has vanished from its directory, which would otherwise go unnoticed until a
   * restart.
   *
   * @throws {WalError}
   */
  async checkWalOnDisk(): Promise<void> {
    if (await this.#started.storage.hasLog()) return;
    this.#deps.logger.error("WAL is missing from its directory; do not restart before the keys are copied", {
      code: "wal-deleted",
    });
  }

  #yieldLoop(): Promise<void> {
    return new Promise((resolve) => this.#deps.clock.defer(resolve));
  }

  /** Connects to the members that are known before WAL replay. */
  #connectKnownMembers(): void {
    const { known } = this.#started;
    if (this.applier.index > 0) this.cluster.recover();
    this.learnMembers(known);
  }

  /** After replay, a single member campaigns without waiting for an election timeout. */
  #replayed(): void {
    this.compatMode.changed();
    if (!this.#isAlone) return;
    // Defer until raft has also registered the entries as applied.
    this.#deps.clock.defer(() => this.node.campaign());
  }

  get #isAlone(): boolean {
    const { voters } = this.node.appliedConfState;
    return voters.length === 1 && voters[0] === this.id;
  }

  #restored(index: number): void {
    this.proposals.replacedThrough(this.applier.term);
    this.membership.replacedThrough(this.applier.term);
    this.snapshots.received(index, stateBytesOf(this.#started.memory.snapshot()));
    this.restoredIndex = index;
    this.#peers.replace(this.#others());
    this.compatMode.changed();
    this.#nextRestore.resolve();
    this.#nextRestore = withResolvers();
  }

  #removed(id: NodeId): void {
    if (id === this.id) {
      this.#deps.events.onRemoved("log");
      return;
    }
    this.#deps.stats.removeFollower(id);
    this.#peers.remove(id);
  }

  /** Returns null during WAL replay, when members that later entries add are still missing. */
  #othersIfKnown(): readonly NodeId[] | null {
    if (!this.replay.isDone || this.cluster.member(this.id) === null) return null;
    return this.#others().map((member) => member.id);
  }

  #others(): readonly Member[] {
    return this.cluster.members().filter((member) => member.id !== this.id);
  }
}

function stateBytesOf({ data, source }: Snapshot): number {
  return source?.sizeBytes ?? data?.length ?? 0;
}
