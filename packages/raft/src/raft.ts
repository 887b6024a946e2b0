// The raft state machine: one node's role, term and vote, and how messages change them. It is deterministic,
// with no clock, I/O or randomness of its own. Role-specific message handling is in step-leader.ts,
// step-candidate.ts and step-follower.ts.
//
//               times out            wins
//   Follower ─────────────► Candidate ────► Leader
//      ▲  └─► PreCandidate ─────┘ │            │
//      └──────── higher term, or a leader of this term
//
// Raft paper, section 5. Hot path.

import { pushed } from "./push.ts";
import { assert, fatal } from "./assert.ts";
import { CommitRegressionGuard } from "./commit-regression.ts";
import { impliedCommitIndex } from "./conf-entries.ts";
import { hup, isTransferCampaign, preservedElectionElapsed, respondToVote } from "./election.ts";
import { entriesSizeBytes, payloadSizeBytes } from "./entry-size.ts";
import { replyToStaleTerm } from "./stale-term.ts";
import type { CampaignBackoff } from "./campaign-backoff.ts";
import { RaftLog } from "./log.ts";
import { isTermless, kindOf, Message, MessageType } from "./message.ts";
import { checkApplied, configurationAtStart, type Compat, type ResolvedOptions } from "./options.ts";
import { ReadLease } from "./read-lease.ts";
import { ReadQueue, type ReadState } from "./read-only.ts";
import { notifyRemovedMember } from "./replication.ts";
import { stepCandidate } from "./step-candidate.ts";
import { stepFollower } from "./step-follower.ts";
import { stepLeader, tickSnapshotRetries } from "./step-leader.ts";
import { FastFailover } from "./fast-failover.ts";
import type { RaftTrace } from "./trace.ts";
import { Tracker } from "./tracker.ts";
import { EntryType, NONE, Role, type ConfState, type Entry, type NodeId, type Snapshot } from "./types.ts";

/** The complete state of one node. It is internal to this package; applications use `RawNode`. */
export class Raft {
  readonly id: NodeId;
  readonly options: ResolvedOptions;
  readonly log: RaftLog;
  readonly tracker: Tracker;
  readonly reads: ReadQueue = new ReadQueue();
  /** Null unless reads use a lease of finite length. */
  readonly lease: ReadLease | null;
  /** Allocated on first use. */
  fastFailover: FastFailover | null = null;
  campaignBackoff: CampaignBackoff | null = null;
  readonly trace: RaftTrace | null;

  term: number = 0;
  vote: NodeId = NONE;
  role: Role = Role.Follower;
  lead: NodeId = NONE;
  electionElapsed: number = 0;
  /** Ticks that must pass before `electionElapsed` starts counting. */
  campaignBackoffTicks: number = 0;
  heartbeatElapsed: number = 0;
  randomizedElectionTimeout: number = 0;
  /** The target of the leadership transfer in progress, or NONE. */
  leadTransferee: NodeId = NONE;
  /** The leader accepts no further configuration change until this index is applied. */
  pendingConfIndex: number = 0;
  uncommittedSizeBytes: number = 0;

  /** Messages that may be sent immediately. */
  messages: Message[] = [];
  /**
   * Messages that may be sent (or stepped, if addressed to this node) only after the current unstable state
   * is durable.
   */
  messagesAfterAppend: Message[] = [];
  readStates: ReadState[] = [];
  /**
   * Read requests waiting for the first commit of this term. Null if there are none, to keep idle nodes
   * small.
   */
  heldReads: Message[] | null = null;
  #compat: Compat;
  readonly regressionGuard: CommitRegressionGuard;

  /** Restores the node from storage as a follower. */
  constructor(options: ResolvedOptions) {
    const { hardState } = options.storage.initialState();
    this.id = options.id;
    this.options = options;
    this.trace = options.trace;
    this.#compat = options.compat;
    const isLeaseLimited = options.readOnly === "lease" && options.leaseTicks !== Number.POSITIVE_INFINITY;
    this.lease = isLeaseLimited ? new ReadLease(options.leaseTicks, options.electionTick) : null;
    this.log = new RaftLog(options.storage, options.maxCommittedSizePerReady);
    this.tracker = new Tracker(options.maxInflightMsgs, options.maxInflightBytes);
    // A crash in the middle of a write can persist entries but lose the hard state that follows them. No
    // response for that term can have been sent before the write finished, so the node has not voted in it.
    const isTermLost = this.log.lastTerm > hardState.term;
    this.term = isTermLost ? this.log.lastTerm : hardState.term;
    this.vote = isTermLost ? NONE : hardState.vote;
    const isEmpty = this.log.lastIndex === 0 && hardState.term === 0;
    this.regressionGuard = new CommitRegressionGuard(this.term, isEmpty, options.onCommitRegression);
    this.log.loadCommit(hardState);
    checkApplied(options.applied, this.log.applied, this.log.lastIndex);
    this.tracker.switchTo(configurationAtStart(options), this.log.lastIndex);
    if (options.applied > 0) {
      // Applied entries are committed, even if the persisted commit index lags.
      this.log.commitTo(options.applied);
      this.log.appliedTo(options.applied, 0);
    }
    // A torn write can also lose the commit index. With a configuration that is two changes old, this node
    // could be elected by a majority that is disjoint from the current one.
    if (!options.disableConfChangeValidation) this.log.commitTo(impliedCommitIndex(this.log));
    this.becomeFollower(this.term, NONE);
  }

  get compat(): Compat {
    return this.#compat;
  }

  /** Changes the compatibility mode. Allowed at any time. */
  setCompat(compat: Compat): void {
    this.#compat = compat;
    if (compat === "modern") return this.#maybeLeaveJoint();
    // etcd 2.x would treat a PreVote or TimeoutNow as a message from a new leader.
    if (this.role === Role.PreCandidate) this.becomeFollower(this.term, NONE);
    this.leadTransferee = NONE;
  }

  get isPreVoteOn(): boolean {
    return this.options.preVote && this.#compat === "modern";
  }

  /** Whether vote requests are ignored while this node hears from a leader. */
  get isVoteLeaseOn(): boolean {
    return this.options.checkQuorum && this.#compat === "modern";
  }

  /** Returns whether a leader's read lease may depend on this node not voting for another candidate. */
  hasPromised(): boolean {
    return this.lease !== null && this.lease.isPromised();
  }

  /**
   * Returns whether this node may become leader: it is a voter and has no snapshot waiting to be installed.
   */
  isPromotable(): boolean {
    const self = this.tracker.get(this.id);
    return self !== undefined && !self.isLearner && this.log.unstable.snapshot === null;
  }

  /** Whether `id` understands the TimeoutNow message that completes a leadership transfer. */
  supportsTransfer(id: NodeId): boolean {
    return this.#compat === "modern" || this.options.supportsTransfer(id);
  }

  /** Advances time by one tick. */
  tick(): void {
    if (this.lease !== null) this.lease.tick();
    if (this.role === Role.Leader) {
      this.#tickLeader();
      return;
    }
    if (this.fastFailover !== null) this.fastFailover.tick(this);
    if (this.campaignBackoffTicks > 0) {
      this.campaignBackoffTicks--;
      return;
    }
    this.electionElapsed++;
    if (this.electionElapsed < this.randomizedElectionTimeout || !this.isPromotable()) return;
    this.electionElapsed = 0;
    this.step(new Message(MessageType.Hup, NONE, this.id));
  }

  /** Handles the transport's report that the process of `id` has exited. */
  peerDown(id: NodeId): void {
    this.fastFailover ??= new FastFailover();
    this.fastFailover.start(this, id);
  }

  /**
   * Processes a message from a peer, or a local message with term 0.
   *
   * @returns false if the message was a proposal and was dropped.
   */
  step(message: Message): boolean {
    if (this.trace !== null) this.trace({ t: "recv", message });
    // Ignore the term of a proposal. Other local or forwarded requests may omit the term.
    const isTermed = message.type !== MessageType.Prop && (message.term !== 0 || !isTermless(message.type));
    if (isTermed && !this.#checkTerm(message)) return true;
    switch (kindOf(message)) {
      case MessageType.Hup:
        hup(this, this.isPreVoteOn ? "preElection" : "election");
        return true;
      case MessageType.Vote:
      case MessageType.PreVote:
        // The promise also covers requests of the current term, which may have started after the promise was
        // made.
        if (this.hasPromised() && !isTransferCampaign(message)) return true;
        respondToVote(this, message);
        return true;
      case MessageType.StorageAppendResp:
        if (message.index !== 0) this.log.unstable.stableTo(message.index, message.logTerm);
        if (message.snapshot.meta.index !== 0) this.#appliedSnapshot(message.snapshot);
        return true;
      case MessageType.StorageApplyResp:
        this.#appliedEntries(message.entries);
        return true;
      default:
        return this.#stepRole(message);
    }
  }

  /** Restarts the election timeout, after a delay of `backoffTicks`. */
  resetElectionTimer(backoffTicks: number = 0): void {
    this.electionElapsed = 0;
    this.campaignBackoffTicks = backoffTicks;
  }

  /** Resets per-term state when the term or role changes. The vote is kept if the term stays the same. */
  reset(term: number): void {
    assert(term >= this.term, "the term never decreases");
    if (term !== this.term) {
      this.term = term;
      this.vote = NONE;
    }
    this.lead = NONE;
    this.resetElectionTimer();
    this.heartbeatElapsed = 0;
    const { electionTick, random } = this.options;
    this.randomizedElectionTimeout = electionTick + random(electionTick);
    this.leadTransferee = NONE;
    this.tracker.resetVotes();
    const lastIndex = this.log.lastIndex;
    for (const progress of this.tracker.progresses) {
      progress.reset(lastIndex);
      if (progress.id === this.id) progress.match = lastIndex;
    }
    this.pendingConfIndex = 0;
    this.uncommittedSizeBytes = 0;
    this.reads.reset();
    if (this.lease !== null) this.lease.end();
    if (this.fastFailover !== null) this.fastFailover.cancel();
    this.heldReads = null;
  }

  becomeFollower(term: number, lead: NodeId): void {
    this.reset(term);
    this.role = Role.Follower;
    this.lead = lead;
    this.#traceRole();
  }

  becomeCandidate(): void {
    assert(this.role !== Role.Leader, "a leader does not become candidate");
    this.reset(this.term + 1);
    this.vote = this.id;
    this.role = Role.Candidate;
    this.#traceRole();
  }

  /** Changes the role but keeps the term, vote and election timeout. */
  becomePreCandidate(): void {
    assert(this.role !== Role.Leader, "a leader does not become pre-candidate");
    this.tracker.resetVotes();
    this.lead = NONE;
    this.role = Role.PreCandidate;
    this.#traceRole();
  }

  becomeLeader(): void {
    assert(this.role !== Role.Follower, "a follower does not become leader");
    this.reset(this.term);
    this.lead = this.id;
    this.role = Role.Leader;
    const self = this.tracker.get(this.id);
    if (self !== undefined) {
      self.becomeReplicate();
      self.isRecentlyActive = true;
    }
    // Conservatively assume that the tail of the log contains an unapplied configuration change.
    this.pendingConfIndex = this.log.lastIndex;
    this.#traceRole();
    // Entries from earlier terms commit only through an entry of the current term (Raft paper, section 8).
    this.append([{ term: this.term, index: this.log.lastIndex + 1, type: EntryType.Normal, data: null }]);
  }

  /** Appends entries that already have the current term and the next indexes. */
  append(entries: readonly Entry[]): void {
    const { lastIndex: before } = this.log;
    if (before > Number.MAX_SAFE_INTEGER - entries.length) throw fatal(`there is no index above ${before}`);
    this.log.append(entries);
    this.uncommittedSizeBytes += payloadSizeBytes(entries);
    const lastIndex = this.log.lastIndex;
    if (this.trace !== null) this.trace({ t: "append", from: entries[0]!.index, through: lastIndex });
    // Like a peer's copy, the leader's own copy counts only once it is durable.
    const ack = new Message(MessageType.AppResp, this.id, this.id, this.term);
    ack.index = lastIndex;
    this.send(ack);
  }

  /**
   * Commits the highest index replicated on a quorum, if that entry has the current term (Raft paper,
   * section 5.4.2).
   */
  maybeCommit(): boolean {
    const commit = this.tracker.committedIndex();
    if (!this.log.maybeCommit(commit, this.term)) return false;
    if (this.trace !== null) this.trace({ t: "commit", commit });
    return true;
  }

  /**
   * Returns whether this leader has committed an entry in its term, which means that its commit index is
   * current.
   */
  hasCommittedInTerm(): boolean {
    return this.log.matchTerm(this.log.committed, this.term);
  }

  /** Queues a message. Votes and acknowledgements wait until the state that they depend on is durable. */
  send(message: Message): void {
    if (this.trace !== null) this.trace({ t: "send", message });
    switch (kindOf(message)) {
      case MessageType.AppResp:
      case MessageType.VoteResp:
      case MessageType.PreVoteResp:
        this.messagesAfterAppend = pushed(this.messagesAfterAppend, message);
        return;
      default:
        this.messages.push(message);
    }
  }

  /** Creates a message to `to` with the current term. */
  messageTo(to: NodeId, type: MessageType): Message {
    return new Message(type, to, this.id, this.term);
  }

  /** Switches to a configuration from a snapshot or a configuration change. */
  switchConfiguration(config: ConfState, renewed?: ReadonlySet<NodeId>): void {
    this.tracker.switchTo(config, this.log.lastIndex, renewed);
    if (this.trace !== null) this.trace({ t: "conf", confState: this.tracker.config });
  }

  /**
   * Checks the node's invariants, using only integer comparisons.
   *
   * @throws {RaftError} E_FATAL if the state is inconsistent.
   */
  checkInvariants(): void {
    this.log.checkInvariants();
    assert(this.term >= this.log.lastTerm, "the term is at least that of the last entry");
    if (this.role !== Role.Leader) return;
    assert(this.lead === this.id, "a leader's lead is its own ID");
    const lastIndex = this.log.lastIndex;
    const { progresses } = this.tracker;
    for (let i = 0; i < progresses.length; i++) progresses[i]!.checkInvariants(lastIndex);
  }

  #tickLeader(): void {
    tickSnapshotRetries(this);
    this.heartbeatElapsed++;
    this.electionElapsed++;
    if (this.electionElapsed >= this.options.electionTick) {
      this.electionElapsed = 0;
      if (this.options.checkQuorum) this.step(new Message(MessageType.CheckQuorum, NONE, this.id));
      // Abort a transfer that has not finished within an election timeout, and accept proposals again.
      if (this.role === Role.Leader) this.leadTransferee = NONE;
    }
    if (this.role !== Role.Leader || this.heartbeatElapsed < this.options.heartbeatTick) return;
    this.heartbeatElapsed = 0;
    this.step(new Message(MessageType.Beat, NONE, this.id));
  }

  /**
   * Handles a difference in terms before role-specific processing. Returns false if the message needs no
   * further processing.
   */
  #checkTerm(message: Message): boolean {
    if (message.term === this.term) return true;
    if (message.term < this.term) {
      this.#stepStaleTerm(message);
      return false;
    }
    const { type } = message;
    if (type === MessageType.PreVote && this.role === Role.Leader) notifyRemovedMember(this, message);
    if ((type === MessageType.Vote || type === MessageType.PreVote) && !isTransferCampaign(message)) {
      if ((this.isVoteLeaseOn && this.#inLease(message.from)) || this.hasPromised()) {
        if (type === MessageType.PreVote) (this.fastFailover ??= new FastFailover()).deferPreVote(message);
        return false;
      }
    }
    // A pre-vote request or grant carries a future term, so it does not change ours.
    if (type === MessageType.PreVote) return true;
    if (type === MessageType.PreVoteResp && !message.reject) return true;
    const isFromLeader =
      type === MessageType.App || type === MessageType.Heartbeat || type === MessageType.Snap;
    const elapsed = preservedElectionElapsed(this, message);
    this.becomeFollower(message.term, isFromLeader ? message.from : NONE);
    this.electionElapsed = elapsed;
    return true;
  }

  /** Whether this node heard from a leader recently enough to ignore a vote request from `candidate`. */
  #inLease(candidate: NodeId): boolean {
    if (this.lead === NONE || this.electionElapsed >= this.options.electionTick) return false;
    if (this.lead === candidate && this.options.exemptLeaderFromLease) return false;
    return this.fastFailover === null || !this.fastFailover.isActive;
  }

  #stepStaleTerm(message: Message): void {
    // The entries may have been overwritten since the term changed, but the snapshot is still valid.
    if (message.type !== MessageType.StorageAppendResp) replyToStaleTerm(this, message);
    else if (message.snapshot.meta.index !== 0) this.#appliedSnapshot(message.snapshot);
  }

  #stepRole(message: Message): boolean {
    if (this.role === Role.Leader) return stepLeader(this, message);
    return this.role === Role.Follower ? stepFollower(this, message) : stepCandidate(this, message);
  }

  #appliedSnapshot(snapshot: Snapshot): void {
    this.log.unstable.stableSnapTo(snapshot.meta.index);
    this.#appliedTo(snapshot.meta.index, 0);
  }

  #appliedEntries(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    this.#appliedTo(entries.at(-1)!.index, entriesSizeBytes(entries));
    this.uncommittedSizeBytes = Math.max(0, this.uncommittedSizeBytes - payloadSizeBytes(entries));
  }

  #appliedTo(index: number, sizeBytes: number): void {
    const applied = Math.max(index, this.log.applied);
    this.log.appliedTo(applied, sizeBytes);
    if (this.trace !== null) this.trace({ t: "apply", applied });
    this.#maybeLeaveJoint();
  }

  #maybeLeaveJoint(): void {
    const { applied } = this.log;
    if (!this.tracker.config.autoLeave || applied < this.pendingConfIndex || this.role !== Role.Leader)
      return;
    // etcd 2.x members cannot apply the change that leaves a joint configuration. If we proposed it anyway,
    // it would become a no-op, and applying that no-op would propose it again in an endless loop.
    if (this.#compat === "etcd2") return;
    // The proposal is dropped during a leadership transfer. The next applied entry triggers a retry.
    const leave = new Message(MessageType.Prop);
    leave.entries = [{ term: 0, index: 0, type: EntryType.ConfChangeV2, data: null }];
    this.step(leave);
  }

  #traceRole(): void {
    if (this.trace === null) return;
    this.trace({ t: "term", term: this.term });
    this.trace({ t: "vote", term: this.term, vote: this.vote });
    this.trace({ t: "role", role: this.role, term: this.term, lead: this.lead });
  }
}
