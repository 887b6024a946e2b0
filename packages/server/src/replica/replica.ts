// Wires up one replica: storage, raft driver, transport, store and membership. It holds no policy; server.ts
// decides what to propose and when to stop.
//
//   proposals ──► RaftNode ──► Wal, Snapshotter
//       ▲           │ └──────► HttpTransport ──► peers
//    results        ▼
//       └──────── Applier ──► Store, Cluster
//
// The arrows show calls, not ordering. A leader replicates entries while it writes them; only votes and
// acknowledgements wait for the disk. A committed entry is applied once it is also on the local disk.

import {
  EntryType,
  MessageType,
  NONE,
  type ConfState,
  type Message,
  type NodeId,
  type Snapshot,
} from "@kv/raft";
import { RaftNode, type AsyncStateMachine } from "@kv/raft/node";
import {
  fetchStatus,
  forwardedProposals,
  type HttpHandler,
  type HttpTransport,
  type RaftReceiver,
} from "@kv/rafthttp";
import type { Store } from "@kv/store";
import { Applier } from "../apply/applier.ts";
import type { Bootstrapped } from "../start/bootstrap.ts";
import { withoutRemoved } from "./repair-conf-state.ts";
import { FirstContact } from "../start/checks/first-contact.ts";
import { hasStarted } from "../start/checks/decide-start.ts";
import { loggedMembers } from "../cluster/logged-members.ts";
import type { Clock } from "../clock.ts";
import { Cluster } from "../cluster/cluster.ts";
import {
  dialOptions,
  MAX_INFLIGHT_APPENDS,
  releaseOf,
  requestTimeoutMs,
  WATCH_HISTORY_BYTES,
  type ServerConfig,
} from "../config.ts";
import { MemberMemory } from "../memory/member-memory.ts";
import { processLimits } from "../memory/process-limits.ts";
import { TimedSaves } from "./disk-stall.ts";
import { FloorAgreement } from "./floor-agreement.ts";
import { FormatGuard } from "./format-guard.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { Leadership } from "./leadership.ts";
import { prepareShutdown } from "./leader-transfer.ts";
import type { Logger } from "../logger.ts";
import { InlineFsyncPolicy } from "./inline-fsync.ts";
import { ConfChangeProposer } from "../propose/conf-change-proposer.ts";
import type { DurationHistogram } from "../stats/metrics.ts";
import { Proposals } from "../propose/proposals.ts";
import type { Member } from "../server-api.ts";
import { membershipObserver } from "./membership-observer.ts";
import { logNodeWarnings } from "./node-warnings.ts";
import { openTransport } from "./open-transport.ts";
import { Peers } from "./peers.ts";
import { CompatMode } from "./compat-mode.ts";
import { pendingRemovals } from "../cluster/conf-change-fold.ts";
import { Snapshots } from "./snapshots.ts";
import type { Stats } from "../stats/stats.ts";
import { PreVoteFallback } from "./prevote-fallback.ts";
import { withResolvers } from "../with-resolvers.ts";
import { levelOfWalFormat } from "../cluster/feature-level.ts";

/** The number of possible starting points for request IDs, which are 256 IDs apart. */
const REQUEST_ID_STARTS = 2 ** 40;

const NO_RESULTS: readonly unknown[] = Object.freeze([]);

/** The events that a replica reports to the server. */
export interface ReplicaEvents {
  /** Called once after a fatal error, when the replica has stopped participating in raft. */
  readonly onFatal: (error: unknown) => void;
  /** The first-contact check has failed. The replica receives no more messages, and must be closed. */
  readonly onRejected: (error: unknown) => void;
  /** This member was removed, according to its own raft log or its peers. May be called more than once. */
  readonly onRemoved: (by: "log" | "peers") => void;
  /** An entry asks for a hash of the state. Not called during WAL replay. */
  readonly onHashRequest: () => void;
  readonly onLeader: (leader: NodeId, term: number) => void;
  /** The cluster version was set. `previous` is null the first time. */
  readonly onVersion: (version: string, previous: string | null) => void;
}

export interface ReplicaDeps {
  /** The server's logger. The transport logs to a child of `rootLogger`. */
  readonly logger: Logger;
  readonly rootLogger: Logger;
  readonly clock: Clock;
  /** Returns a random integer in [0, n). */
  readonly random: (n: number) => number;
  readonly stats: Stats;
  /** Returns the number of reads that this member has served. */
  readonly readCount: () => number;
  readonly events: ReplicaEvents;
}

/** A running replica. It owns the WAL, the raft driver and the transport. */
export class Replica {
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
  readonly floorAgreement: FloorAgreement;
  readonly formatGuard: FormatGuard;
  readonly disk: TimedSaves;
  /** Null if the member has published before this start. */
  readonly firstContact: FirstContact | null;
  readonly fsyncDurations: DurationHistogram;
  /** The time of the last apply, in monotonic milliseconds. */
  appliedAtMs: number = Number.NEGATIVE_INFINITY;
  readonly #started: Bootstrapped;
  readonly #deps: ReplicaDeps;
  readonly #config: Pick<ServerConfig, "electionMs">;
  readonly #peers: Peers;
  #appliedTerm = 0;
  readonly #preVoteFallback: PreVoteFallback;

  /**
   * The last index to replay: the commit index at startup, or the last initial conf change of a new cluster.
   */
  readonly #replayUntil: number;
  readonly #removedLater: ReadonlySet<NodeId>;
  #hasReplayed = false;
  /** The highest commit index received from a leader. */
  #leaderCommit = 0;
  #nextRestore: PromiseWithResolvers<void> = withResolvers();

  constructor(config: ServerConfig, started: Bootstrapped, deps: ReplicaDeps) {
    const { clock, logger, events } = deps;
    this.#replayUntil = started.peers?.length ?? started.memory.initialState().hardState.commit;
    this.#removedLater = pendingRemovals(started.memory);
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
      node: () => this.node,
      clock,
      logger,
      onFatal: events.onFatal,
    });
    this.store.changes.limit(config.watchHistoryBytes ?? WATCH_HISTORY_BYTES);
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
      admit: (request) => this.memory.budget.admit(request),
      release: (reservedBytes) => this.memory.budget.release(reservedBytes),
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
          isLive: () => this.#hasReplayed,
          onRemoved: (id) => this.#removed(id),
        }),
        onHashRequest: () => {
          if (this.#hasReplayed) events.onHashRequest();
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
        freeze: () => this.store.freeze(),
        featureLevel: () => this.cluster.featureLevel,
        confState: () => this.node.appliedConfState,
        save: (index, confState, state, keep) =>
          this.node.createSnapshot({ index, confState, data: state, ...keep }),
        logLimitBytes: () => this.memory.budget.limit.raftLogBytes,
        now: () => clock.now(),
        yieldLoop: () => this.#yieldLoop(),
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
    const { stats, rootLogger } = deps;
    this.transport = openTransport(config, {
      id: this.id,
      cluster: this.cluster,
      receiver: this.#receiver(),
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
      store: this.store,
      logger,
      now,
      peers: () => this.#others(),
      isConnectedKv: (id) => this.transport.dialect(id) === "kv" && this.transport.activeSince(id) !== null,
      fetchStatus: (url) =>
        fetchStatus(url, { timeoutMs, ...dialOptions(config), clusterId: started.clusterId }),
    });
    this.firstContact = this.#startFirstContact(config);
    this.node = this.#startNode(config);
    this.#campaignIfAlone(applied.index);
  }

  /**
   * Whether this member has applied everything that it knows to be committed, and cannot learn more by
   * itself. False for a joining member, which has nothing yet, and for a single member, which is about to
   * elect itself and commit the rest of its log.
   */
  get hasOwnState(): boolean {
    const { index } = this.applier;
    return this.#hasReplayed && index > 0 && index >= this.#leaderCommit && !this.#isAlone;
  }

  /** Returns the estimated memory of the raft log entries that are in memory. Takes time linear in their number. */
  raftLogBytes(): number {
    return this.#started.memory.sizeBytes();
  }

  /** Whether a member has been removed, including by an entry that has not been replayed yet. */
  isRemoved(id: NodeId): boolean {
    return this.cluster.isRemoved(id) || (!this.#hasReplayed && this.#removedLater.has(id));
  }

  /** Returns the members according to the whole raft log, or null while a snapshot is being restored. */
  loggedMembers(): readonly Member[] | null {
    return loggedMembers(this.cluster.members(), this.applier.index, this.#started.memory);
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
    await this.snapshots.settle();
    await this.node.stop();
    await this.transport.close();
  }

  /**
   * Removes WAL segments and snapshots that are no longer needed.
   *
   * @throws {WalError}
   */
  async purge(config: Pick<ServerConfig, "maxSnapshots" | "maxWals">): Promise<void> {
    for (const file of await this.#started.storage.purge(config))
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

  #receiver(): RaftReceiver {
    const forwarded = forwardedProposals({
      proposals: this.proposals,
      membership: this.membership,
      leader: () => this.leadership.leader,
      defer: (callback) => this.#deps.clock.defer(callback),
    });
    return {
      ...forwarded,
      process: (message) => {
        if (this.firstContact?.holds(message) !== true) this.#step(message);
      },
      isRemoved: (id) => this.isRemoved(id),
      reportUnreachable: (id) => this.node.reportUnreachable(id),
      reportSnapshot: (id, delivered) => this.node.reportSnapshot(id, delivered),
      peerDialect: () => this.compatMode.changed(),
      processEnded: (id) => this.node.reportPeerDown(id),
      streamOpened: (id) => {
        this.#preVoteFallback.dialled(id);
        this.memory.peerConnected(id);
        forwarded.streamOpened?.(id);
      },
      removedByCluster: () => this.#deps.events.onRemoved("peers"),
    };
  }

  #step(message: Message): void {
    if (message.type === MessageType.App) this.#leaderCommit = Math.max(this.#leaderCommit, message.commit);
    else if (message.type === MessageType.Vote && this.cluster.member(message.from) !== null)
      this.#preVoteFallback.voteRequested(message.from);
    // Raft treats a dropped append as lost, and the leader sends the entries again.
    if (message.type === MessageType.App && this.snapshots.mustDelayEntries(message.entries)) return;
    this.node.step(message);
  }

  #startFirstContact(config: ServerConfig): FirstContact | null {
    const { id, clusterId, firstStart } = this.#started;
    if (firstStart === undefined) return null;
    const { clock, logger, events } = this.#deps;
    return new FirstContact({
      ...firstStart,
      id,
      clusterId,
      config,
      clock,
      logger,
      hasPublished: this.loggedMembers()?.some((member) => member.id === id && hasStarted(member)) ?? false,
      members: () => this.cluster.members(),
      deliver: (message) => this.#step(message),
      onFatal: events.onRejected,
    });
  }

  #startNode(config: ServerConfig): RaftNode {
    const { clock, events, logger } = this.#deps;
    const started = this.#started;
    const electionTick = Math.floor(config.electionMs / config.heartbeatMs);
    const node = new RaftNode({
      raft: {
        id: this.id,
        electionTick,
        heartbeatTick: 1,
        applied: this.applier.index,
        maxInflightMsgs: MAX_INFLIGHT_APPENDS,
        compat: this.compatMode.compat,
        keepElectionTimer: true,
        exemptLeaderFromLease: true,
        retrySnapshotOnUnreachable: false, // the transport always reports the outcome
        // With --etcd3-peers, etcd 2.x cannot connect at all, and etcd 3 members need the reply. A leader
        // that joined while this member was down has no other way to learn this member's term.
        mayReplyToStaleLeader: (id) =>
          config.etcd3Peers || this.compatMode.isKv(id) || this.transport.remoteDialect(id) === "kv",
        supportsTransfer: (id) => this.transport.dialect(id) === "kv",
        random: this.#deps.random,
        ...this.#repairedConfState(),
      },
      memory: started.memory,
      stable: this.disk,
      snapshotFiles: started.storage.snapshotFiles,
      transport: this.transport,
      snapshotTimeoutMs: Number.POSITIVE_INFINITY, // the transport always reports the outcome
      machine: this.#machine(),
      clock,
      tickMs: config.heartbeatMs,
      // A new cluster has no leader to wait for, so it campaigns early. A restarted member first waits for a
      // leader, and a single member campaigns immediately anyway.
      initialTicks: started.peers === null || started.peers.length === 1 ? 0 : electionTick - 1,
      ...(started.peers === null ? {} : { bootstrap: started.peers }),
      onFatal: events.onFatal,
    });
    node.on("membership", ({ voters }) => {
      this.compatMode.changed();
      // The initial entries of a new cluster are all conf changes, so `#applied` is not called for them.
      if (voters.length === started.peers?.length) this.#campaignIfAlone(this.#replayUntil);
    });
    // The last replayed entry can also be a conf change, if a member was being added.
    node.on("applied", () => this.#campaignIfAlone(this.applier.index));
    logNodeWarnings(node, { logger, clock, isLive: () => this.#hasReplayed });
    node.on("dropped", (data) => this.proposals.returned(data));
    node.on("droppedChanges", (changes) => this.membership.returned(changes));
    node.on("leader", ({ lead, term }) => {
      if (lead === this.leadership.leader) return; // only the role has changed
      const diskWaitMs = this.leadership.isOwn ? Math.round(this.disk.waitMs) : 0;
      if (diskWaitMs >= config.electionMs)
        logger.warn("leader stepped down during a disk stall", { code: "leader-disk-stall", diskWaitMs });
      events.onLeader(lead, term);
      this.leadership.changed(lead);
      this.#preVoteFallback.leaderChanged();
      // Nothing can be proposed from inside raft's loop, so defer.
      if (lead === NONE) return;
      clock.defer(() => {
        this.proposals.leaderKnown();
        this.proposals.onLeaderReconnected(); // the previous leader may have been re-elected
      });
    });
    return node;
  }

  /**
   * Returns the state machine for the driver. It yields no results, because the applier resolves waiters
   * itself.
   */
  #machine(): AsyncStateMachine {
    return {
      apply: (entries) => {
        this.applier.apply(entries);
        this.memory.pacer.allocated(this.snapshots.logged(entries));
        const last = entries.at(-1);
        // After a conf change entry, the state is incomplete until `applyConfChange` has run.
        if (last?.type === EntryType.Normal) this.#applied(last.index);
        return NO_RESULTS;
      },
      applyConfChange: (change) => this.applier.applyConfChange(change),
      restore: async ({ meta, data }) => {
        // Restore incrementally, so that heartbeats continue. Reads see the old state meanwhile.
        await this.store.recoverInSlices(data ?? new Uint8Array(), { pause: () => this.#yieldLoop() });
        this.cluster.recover();
        this.applier.restored(meta);
        this.#restored(meta.index);
      },
    };
  }

  #yieldLoop(): Promise<void> {
    return new Promise((resolve) => this.#deps.clock.defer(resolve));
  }

  #applied(index: number): void {
    this.appliedAtMs = this.#deps.clock.now();
    this.#noteTerm();
    this.#campaignIfAlone(index);
    // Take no snapshots during replay: the entries are already on disk, and snapshots would delay startup.
    if (this.#hasReplayed) this.snapshots.applied(index);
  }

  /**
   * Returns a corrected ConfState if the snapshot's lists removed members. The store's membership is
   * authoritative.
   */
  #repairedConfState(): { readonly confState?: ConfState } {
    const { confState } = this.#started.memory.snapshot().meta;
    const repaired = withoutRemoved(confState, (id) => this.cluster.isRemoved(id));
    if (repaired === null) return {};
    this.#deps.logger.warn("dropped removed members from the voters", {
      code: "removed-voters-repaired",
      members: repaired.removed.join(" "),
    });
    return { confState: repaired.confState };
  }

  /** Connects to the members that are known before WAL replay. */
  #connectKnownMembers(): void {
    const { known } = this.#started;
    if (this.applier.index > 0) this.cluster.recover();
    this.learnMembers(known);
  }

  /** Marks the end of replay. A single member then campaigns without waiting for an election timeout. */
  #campaignIfAlone(appliedIndex: number): void {
    if (this.#hasReplayed || appliedIndex < this.#replayUntil) return;
    this.#hasReplayed = true;
    this.compatMode.changed();
    if (!this.#isAlone) return;
    // Defer until raft has also registered the entries as applied.
    this.#deps.clock.defer(() => this.node.campaign());
  }

  get #isAlone(): boolean {
    const { voters } = this.node.appliedConfState;
    return voters.length === 1 && voters[0] === this.id;
  }

  #noteTerm(): void {
    const { term } = this.applier;
    if (term === this.#appliedTerm) return;
    this.#appliedTerm = term;
    // Nothing can be proposed from inside raft's loop, so defer.
    this.#deps.clock.defer(() => {
      this.proposals.termBegan(term);
      this.membership.termBegan(term);
    });
  }

  #restored(index: number): void {
    this.proposals.replacedThrough(this.applier.term);
    this.membership.replacedThrough(this.applier.term);
    this.snapshots.received(index);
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
    if (!this.#hasReplayed || this.cluster.member(this.id) === null) return null;
    return this.#others().map((member) => member.id);
  }

  #others(): readonly Member[] {
    return this.cluster.members().filter((member) => member.id !== this.id);
  }
}

function stateBytesOf({ data, source }: Snapshot): number {
  return source?.sizeBytes ?? data?.length ?? 0;
}
