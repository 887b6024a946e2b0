// Wires up one raft stack: storage, raft driver, transport, store and membership. EtcdServer decides
// what to propose and when to stop.
//
//   proposals ──► RaftNode ──► Wal, Snapshotter
//       ▲           │ └──────► HttpTransport ──► peers
//    results        ▼
//       └──────── Applier ──► Store, Cluster
//
// The arrows show calls, not ordering. A leader replicates entries while it writes them; only votes and
// acknowledgements wait for the disk. At feature level 3, a committed entry can be applied before it is on the
// local disk.

import { NONE, type NodeId } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import type { HttpHandler, HttpTransport } from "@kv/rafthttp";
import { assert } from "@kv/shared/assert";
import type { Store } from "@kv/store";
import type { Member } from "../api/server-api.ts";
import type { DiskStatus } from "../api/status-api.ts";
import type { Applier } from "../apply/applier.ts";
import { checkTakeoverMtls } from "../auth/takeover/takeover-mtls.ts";
import { Cluster } from "../cluster/cluster.ts";
import { hasUnappliedConfChange, loggedMembers } from "../cluster/logged-members.ts";
import { limitChangeLog, releaseOf, requestTimeoutMs, type ServerConfig } from "../config/config.ts";
import { FirstContact } from "../guards/first-contact.ts";
import type { MemberMemory } from "../memory/member-memory.ts";
import { QuotaTable } from "../memory/quota-table.ts";
import type { ConfChangeProposer } from "../propose/conf-change-proposer.ts";
import type { Proposals } from "../propose/proposals.ts";
import type { DurationHistogram } from "../stats/metrics.ts";
import { waitsForFounders, type Bootstrapped } from "./bootstrapped.ts";
import type { TimedSaves } from "./disk/disk-stall.ts";
import type { FormatGuard } from "./disk/format-guard.ts";
import { HISTORY_SNAPSHOT_BYTES, HISTORY_WAL_BYTES } from "./disk/storage.ts";
import { prepareShutdown } from "./leader-transfer.ts";
import { Leadership } from "./leadership.ts";
import { logNodeWarnings } from "./node-warnings.ts";
import { CompatMode } from "./peers/compat-mode.ts";
import { openTransport } from "./peers/open-transport.ts";
import { Peers } from "./peers/peers.ts";
import { PreVoteFallback } from "./peers/prevote-fallback.ts";
import { RaftInbox } from "./raft-inbox.ts";
import type { LaterParts, RaftStackDeps, StackContext } from "./raft-stack-deps.ts";
import { FloorAgreement } from "./recovery/floor-agreement.ts";
import { Replay } from "./replay.ts";
import type { Snapshots } from "./snapshots.ts";
import {
  createApplier,
  createMemory,
  createProposers,
  createSnapshots,
  stateBytesOf,
  wrapStorage,
} from "./stack-parts.ts";
import { startNode } from "./start-node.ts";
import { stateMachine } from "./state-machine.ts";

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
  /** Undefined if the member has published before this start. */
  readonly firstContact: FirstContact | undefined;
  /** The time of the last apply, in monotonic milliseconds. */
  appliedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The raft index of the last snapshot from the leader since the start, or 0. */
  restoredIndex = 0;
  readonly #context: StackContext;
  readonly #peers: Peers;
  #nextRestore: PromiseWithResolvers<void> = Promise.withResolvers();

  /** Each part gets the finished parts above it. Only callbacks, such as `later`, reach those below. */
  constructor(config: ServerConfig, started: Bootstrapped, deps: RaftStackDeps) {
    const { id, store } = started;
    const { clock, logger } = deps;
    const { electionMs } = config;
    const later: LaterParts = {
      snapshots: () => this.snapshots,
      transport: () => this.transport,
      peers: () => this.#peers,
      memory: () => this.memory,
      firstContact: () => this.firstContact,
      node: () => this.node,
    };
    const context = (this.#context = { ...deps, config, started, later });
    const { onFatal, onVersion } = deps.events;

    // 1. The state that start-up has loaded, and its storage.
    this.id = id;
    this.store = store;
    store.changes.favorSmallEvents();
    limitChangeLog(store, config);
    const versions = {
      onVersion,
      ownVersion: releaseOf(config).version,
      forgetsNewerVersions: config.takeOverV3Data,
    };
    const cluster = (this.cluster = new Cluster(started.clusterId, store, versions));
    this.replay = new Replay(started, () => this.#replayed());
    this.quotas = new QuotaTable(store);
    ({ disk: this.disk, formatGuard: this.formatGuard } = wrapStorage(context, cluster));

    // 2. Proposing and applying.
    const { spoolSnapshot } = started.storage;
    this.floorAgreement = new FloorAgreement({
      id,
      store,
      memory: started.memory,
      spoolSnapshot,
      node: later.node,
      clock,
      logger,
      onFatal,
    });
    const leadership = (this.leadership = new Leadership({
      id,
      electionMs,
      now: () => clock.now(),
      activeSince: (peer) => later.transport().activeSince(peer),
      peers: () => this.#others().map((member) => member.id),
    }));
    const proposers = createProposers(context, leadership, this.floorAgreement);
    ({ requests: this.proposals, membership: this.membership } = proposers);
    this.applier = createApplier(context, cluster, this.replay, proposers);
    this.snapshots = createSnapshots(context, cluster, this.applier);

    // 3. The connections to the peers.
    const leaderlessMs = (): number => leadership.leaderlessMs;
    const preVoteFallback = new PreVoteFallback({ electionMs, leaderlessMs, transport: later.transport });
    const compatMode = (this.compatMode = new CompatMode({
      logger,
      others: () => this.#othersIfKnown(),
      dialect: (peer) => later.transport().dialect(peer),
      missesPreVotes: (peer) => preVoteFallback.has(peer),
      setCompat: (compat) => later.node().setCompat(compat),
      defer: (callback) => clock.defer(callback),
    }));
    const isRemoved = (peer: NodeId): boolean => this.isRemoved(peer);
    this.inbox = new RaftInbox(context, cluster, preVoteFallback);
    const receiver = this.inbox.receiver({ proposers, leadership, compatMode, isRemoved });
    this.transport = openTransport(config, { ...deps, id, cluster, receiver });
    // Older peers must not receive entries of that level, even before this member has applied the level.
    if (this.formatGuard.formatLevel > 0) this.transport.requireFeatureLevel(this.formatGuard.formatLevel);
    this.#peers = new Peers({ own: id, transport: this.transport, logger, isRemoved });
    if (this.applier.index > 0) cluster.recover();
    this.learnMembers(started.known);
    this.memory = createMemory(context, this.quotas, this.transport, cluster);
    this.firstContact = this.#startFirstContact();

    // 4. Raft, which calls all of the above.
    const { applier, replay, snapshots, transport, disk } = this;
    const machine = stateMachine(
      { store, cluster, applier, replay, snapshots, memory: this.memory, proposers },
      {
        clock,
        onApplied: () => (this.appliedAtMs = clock.now()),
        onRestored: (index) => this.#restored(index),
      },
    );
    const isStarted = (): boolean => replay.isDone && !this.floorAgreement.isPending;
    this.node = startNode(context, { cluster, compatMode, transport, disk, machine, isStarted });
    this.#observeNode(preVoteFallback);
    replay.applied(applier.index);
  }

  /**
   * Whether this member has applied everything that it knows to be committed, and cannot learn more by
   * itself. False for a joining member, which has nothing yet, and for a single member, which is about to
   * elect itself and commit the rest of its log.
   */
  get hasOwnMembers(): boolean {
    const neededIndex = Math.max(1, this.inbox.leaderCommit);
    return this.replay.isDone && this.applier.index >= neededIndex && !this.#isAlone;
  }

  /**
   * Like `hasOwnMembers`, but false while an account change in the WAL is undecided, because the member might admit a
   * user whose deletion it has confirmed.
   */
  get hasOwnState(): boolean {
    return this.hasOwnMembers && this.applier.index >= this.replay.openAccountIndex;
  }

  get diskStatus(): DiskStatus {
    const { memory } = this.#context.started;
    const savedIndex = memory.lastIndex();
    const term = memory.term(savedIndex);
    assert(typeof term === "number", "the raft log has the term of its last entry");
    return { savedIndex, savedTerm: term, waitMs: this.disk.waitMs, isThrottled: this.snapshots.isDelaying };
  }

  get fsyncDurations(): DurationHistogram {
    return this.#context.started.storage.fsyncDurations;
  }

  /** Returns the estimated memory of the raft log entries that are in memory. Takes time linear in their number. */
  raftLogBytes(): number {
    return this.#context.started.memory.sizeBytes();
  }

  /** Whether a member has been removed, including by an entry that has not been replayed yet. */
  isRemoved(id: NodeId): boolean {
    return this.cluster.isRemoved(id) || this.replay.removes(id);
  }

  /** Returns the members according to the whole raft log, or null while a snapshot is being restored. */
  loggedMembers(): readonly Member[] | null {
    return loggedMembers(this.cluster.members(), this.applier.index, this.#context.started.memory);
  }

  hasUnappliedConfChange(): boolean {
    return hasUnappliedConfChange(this.applier.index, this.#context.started.memory);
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
    const { config, clock } = this.#context;
    const limits = { electionMs: config.electionMs, requestTimeoutMs: requestTimeoutMs(config) };
    await prepareShutdown({ node, transport, leadership, proposals, clock, ...limits });
  }

  /**
   * Stops in an order that loses nothing: the driver finishes its write and closes the WAL before the
   * transport.
   */
  async close(): Promise<void> {
    await this.firstContact?.stop();
    await this.#context.divergence.logId.settle();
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
    for (const file of await this.#context.started.storage.purge(
      { ...config, gapIndex },
      historyBytes,
      minWalBytes,
    ))
      this.#context.logger.info("purged file", { file });
  }

  /**
   * Logs an error if the WAL has vanished from its directory, which would otherwise go unnoticed until a
   * restart.
   *
   * @throws {WalError}
   */
  async checkWalOnDisk(): Promise<void> {
    if (await this.#context.started.storage.hasLog()) return;
    this.#context.logger.error(
      "WAL is missing from its directory; do not restart before the keys are copied",
      {
        code: "wal-deleted",
      },
    );
  }

  #startFirstContact(): FirstContact | undefined {
    const { config, started, clock, logger, abort } = this.#context;
    if (started.firstStart === undefined) return undefined;
    const { mode, initialMembers, removeMarker } = started.firstStart;
    return new FirstContact({
      mode,
      removeMarker,
      awaited: waitsForFounders(config, started) ? initialMembers : [],
      id: started.id,
      clusterId: started.clusterId,
      config,
      clock,
      logger,
      loggedMembers: this.loggedMembers() ?? [],
      members: () => this.cluster.members(),
      deliver: (message) => this.inbox.step(message),
      onFatal: abort,
    });
  }

  /** Passes raft's events to the other parts. */
  #observeNode(preVoteFallback: PreVoteFallback): void {
    const { node } = this;
    const { config, started, clock, events, logger } = this.#context;
    node.on("membership", ({ voters }) => {
      this.compatMode.changed();
      // The initial entries of a new cluster are all conf changes, so the state machine does not report them.
      if (voters.length === started.peers?.length) this.replay.applied(this.replay.lastIndex);
    });
    // The last replayed entry can also be a conf change, if a member was being added.
    node.on("applied", () => this.replay.applied(this.applier.index));
    logNodeWarnings(node, { logger, clock, isLive: () => this.replay.isDone });
    node.on("snapshotUnreadable", () => {
      if (this.replay.isDone) this.snapshots.replace(this.applier.index);
    });
    node.on("dropped", (data) => this.proposals.returned(data));
    node.on("droppedChanges", (changes) => this.membership.returned(changes));
    node.on("leader", ({ lead, term }) => {
      if (lead === this.leadership.leader) return; // only the role has changed
      const diskWaitMs = Math.round(this.disk.waitMs);
      if (this.leadership.isOwn && (diskWaitMs >= config.electionMs || this.snapshots.isDelaying))
        logger.warn("leader stepped down during a disk stall", { code: "leader-disk-stall", diskWaitMs });
      events.onLeader(lead, term);
      this.leadership.changed(lead);
      preVoteFallback.leaderChanged();
      // Nothing can be proposed from inside raft's loop, so defer.
      if (lead === NONE) return;
      clock.defer(() => {
        this.proposals.leaderKnown();
        this.proposals.onLeaderReconnected(); // the previous leader may have been re-elected
      });
    });
  }

  /** After replay, a single member campaigns without waiting for an election timeout. */
  #replayed(): void {
    this.compatMode.changed();
    if (!this.#isAlone) return;
    // Defer until raft has also registered the entries as applied.
    this.#context.clock.defer(() => this.node.campaign());
  }

  get #isAlone(): boolean {
    const { voters } = this.node.appliedConfState;
    return voters.length === 1 && voters[0] === this.id;
  }

  #restored(index: number): void {
    checkTakeoverMtls(this.store, this.#context.config);
    this.proposals.replacedThrough(this.applier.term);
    this.membership.replacedThrough(this.applier.term);
    this.snapshots.received(index, stateBytesOf(this.#context.started.memory.snapshot()));
    this.restoredIndex = index;
    this.#peers.replace(this.#others());
    this.compatMode.changed();
    this.#nextRestore.resolve();
    this.#nextRestore = Promise.withResolvers();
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
