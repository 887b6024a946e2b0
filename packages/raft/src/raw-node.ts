// The public interface of the core. The application feeds it with tick, step and propose, collects work with
// ready, and reports completion with advance. Hot path.
//
//   inputs ──► RawNode ──► ready() ──► persist, send, apply ──► advance()
//
// In synchronous mode, only one Ready is outstanding at a time. All inputs remain legal while it is being
// persisted. Their effects appear in the next Ready, and advance() confirms only what the outstanding Ready
// contained.

import { pushed } from "./push.ts";
import { fatal } from "./assert.ts";
import { bootstrap, type BootstrapPeer } from "./bootstrap.ts";
import { encodeConfChange, encodeConfChangeV2 } from "./codec/index.ts";
import { RaftError } from "./errors.ts";
import { isEntries } from "./log.ts";
import { applyChange } from "./apply-conf-change.ts";
import { isLocal, isResponse, Message, MessageType } from "./message.ts";
import { resolveOptions, type Compat, type RaftOptions } from "./options.ts";
import { isUnderstoodByEtcd2, proposeEntries } from "./propose.ts";
import { Raft } from "./raft.ts";
import { APPEND_WORKER, APPLY_WORKER, ReadySource, type Ready } from "./ready.ts";
import type { ApplyConfChangeResult, ProposeResult, StepResult } from "./results.ts";
import { readStatus, type Status } from "./status.ts";
import { stepDown } from "./step-leader.ts";
import {
  type Snapshot,
  EntryType,
  NONE,
  Role,
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  type Entry,
  type NodeId,
} from "./types.ts";

export type { ApplyConfChangeResult, ProposeResult, StepResult } from "./results.ts";

const OK: StepResult = Object.freeze({ ok: true });
const LOCAL: StepResult = Object.freeze({ ok: false, code: "E_LOCAL_MSG" });
const UNKNOWN_PEER: StepResult = Object.freeze({ ok: false, code: "E_PEER_NOT_FOUND" });
const FORGED: StepResult = Object.freeze({ ok: false, code: "E_FORGED" });
const DROPPED: StepResult = Object.freeze({ ok: false, code: "E_PROPOSAL_DROPPED" });
const FORWARDED: ProposeResult = Object.freeze({ ok: true, forwarded: true });

/**
 * A raft node with no clock, disk or network of its own.
 *
 * After a fatal error, every method that drives the node throws that error again. `status` and the getters
 * keep working.
 */
export class RawNode {
  readonly #raft: Raft;
  readonly #ready: ReadySource;
  #failure: RaftError | null = null;

  /**
   * Creates a node from the state in `options.storage`.
   *
   * @throws {RaftError} E_CONFIG if an option is invalid, or E_FATAL if the storage is corrupt.
   */
  constructor(options: RaftOptions) {
    this.#raft = new Raft(resolveOptions(options));
    this.#ready = new ReadySource(this.#raft);
  }

  /** This node's ID. */
  get id(): NodeId {
    return this.#raft.id;
  }

  /** The current term. It never decreases. */
  get term(): number {
    return this.#raft.term;
  }

  /** This node's role in the current term. */
  get role(): Role {
    return this.#raft.role;
  }

  /** The leader's ID, or "0" if no leader is known. */
  get lead(): NodeId {
    return this.#raft.lead;
  }

  /** The snapshot from the leader that raft has accepted and that is not durable yet. @internal */
  get unstableSnapshot(): Snapshot | null {
    return this.#raft.log.unstable.snapshot;
  }

  /** The index up to which the log is durable, unless there is an `unstableSnapshot`. @internal */
  get savedIndex(): number {
    return this.#raft.log.unstable.offset - 1;
  }

  /** The index of the last entry, which need not be durable. @internal */
  get lastIndex(): number {
    return this.#raft.log.lastIndex;
  }

  /** The index through which the log is known to match the current leader's. It need not be durable. @internal */
  get receivedIndex(): number {
    const { log, term } = this.#raft;
    return log.lastTerm === term ? log.lastIndex : log.committed;
  }

  /** Lets a Ready in async mode contain the committed entries through `index` before they are durable. @internal */
  allowUnsavedThrough(index: number): void {
    this.#raft.log.unsavedThrough = index;
  }

  /** The highest index known to be committed. */
  get commit(): number {
    return this.#raft.log.committed;
  }

  /** The highest index that the application has reported as applied. */
  get applied(): number {
    return this.#raft.log.applied;
  }

  /** The active configuration. */
  get confState(): ConfState {
    return this.#raft.tracker.config;
  }

  /** The current compatibility mode. */
  get compat(): Compat {
    return this.#raft.compat;
  }

  /** The fatal error that stopped the node, or null. */
  get failure(): RaftError | null {
    return this.#failure;
  }

  /**
   * Initializes an empty node as a member of a new cluster.
   *
   * Every member must be given the same peers in the same order.
   *
   * @throws {RaftError} E_CONFIG if `peers` is empty or the log is not empty.
   */
  bootstrap(peers: readonly BootstrapPeer[]): void {
    this.#assertUsable();
    if (peers.length === 0) throw new RaftError("E_CONFIG", "a cluster needs at least one member");
    if (this.#raft.log.lastIndex !== 0)
      throw new RaftError("E_CONFIG", "only an empty node can be bootstrapped");
    this.#guarded((raft) => {
      // Nothing has been persisted yet, so the first Ready must include the hard state.
      this.#ready.forgetHardState();
      bootstrap(raft, peers);
    });
  }

  /**
   * Advances the read lease's clock by `count` ticks of real time. Call this before stepping the messages
   * that arrived during that time.
   *
   * After the first call, `tick` no longer affects the lease, because ticks arrive late and do not cover the
   * whole of a process pause.
   */
  elapse(count: number): void {
    this.#assertUsable();
    this.#raft.lease?.elapse(count);
  }

  /** Advances time by `count` ticks. */
  tick(count: number = 1): void {
    this.#assertUsable();
    try {
      for (let i = 0; i < count; i++) this.#raft.tick();
      this.#raft.checkInvariants();
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  /** Starts an election if this node is eligible. */
  campaign(): void {
    this.#stepLocal(new Message(MessageType.Hup, NONE, this.id));
  }

  /** Proposes one entry. `data` is not copied. Empty data proposes a no-op. */
  propose(data: Uint8Array): ProposeResult {
    return this.#propose(EntryType.Normal, [data]);
  }

  /**
   * Proposes several entries with consecutive indexes, using one append and one broadcast.
   *
   * @throws {RaftError} E_CONFIG if `data` is empty.
   */
  proposeBatch(data: readonly Uint8Array[]): ProposeResult {
    if (data.length === 0) throw new RaftError("E_CONFIG", "a proposal needs at least one entry");
    return this.#propose(EntryType.Normal, data);
  }

  /**
   * Proposes a configuration change. If an earlier change has not been applied yet, the leader appends a
   * no-op instead.
   *
   * Returns E_CONF_CHANGE under `compat: "etcd2"` if etcd 2.x members could not apply the change.
   */
  proposeConfChange(change: ConfChange | ConfChangeV2): ProposeResult {
    this.#assertUsable();
    if (this.#raft.compat === "etcd2" && !isUnderstoodByEtcd2(change)) {
      return { ok: false, code: "E_CONF_CHANGE", lead: this.#raft.lead };
    }
    return "nodeId" in change
      ? this.#propose(EntryType.ConfChange, [encodeConfChange(change)])
      : this.#propose(EntryType.ConfChangeV2, [encodeConfChangeV2(change)]);
  }

  /**
   * Applies a committed configuration change.
   *
   * Call this for each configuration entry in `committedEntries`, in order and before `advance`. To reject a
   * change, call it with the node ID set to "0".
   */
  applyConfChange(change: ConfChange | ConfChangeV2): ApplyConfChangeResult {
    const error = this.#guarded((raft) => applyChange(raft, change));
    return error === null ? { confState: this.confState } : { confState: this.confState, error };
  }

  /** Processes a message from a peer or, in async mode, a response from a storage worker. */
  step(message: Message): StepResult {
    this.#assertUsable();
    const { type, from } = message;
    const isFromWorker =
      (type === MessageType.StorageAppendResp && from === APPEND_WORKER) ||
      (type === MessageType.StorageApplyResp && from === APPLY_WORKER);
    if (!isFromWorker) {
      if (isLocal(type)) return LOCAL;
      if (isResponse(type) && this.#raft.tracker.get(from) === undefined) return UNKNOWN_PEER;
      if (this.#raft.regressionGuard.shouldRejectCommit(message, this.#raft.log)) return FORGED;
    }
    return this.#stepLocal(message) ? OK : DROPPED;
  }

  /**
   * Requests a read index. The result arrives as a ReadState with the same context, unless the request is
   * lost.
   */
  readIndex(context: Uint8Array): void {
    const message = new Message(MessageType.ReadIndex);
    message.entries = [{ term: 0, index: 0, type: EntryType.Normal, data: context }];
    this.#stepLocal(message);
  }

  /** Requests a leadership transfer to `to`. */
  transferLeader(to: NodeId): void {
    this.#stepLocal(new Message(MessageType.TransferLeader, NONE, to));
  }

  /** Whether leadership may be transferred to `id` under the current `compat`. */
  supportsTransfer(id: NodeId): boolean {
    return this.#raft.supportsTransfer(id);
  }

  /**
   * Gives up leadership. Transfers it to the most up-to-date active voter that supports a transfer. If none does,
   * this node becomes a follower, and the others elect a leader after their election timeout.
   *
   * @returns false, and does nothing, unless this node leads and the other active voters form a quorum without it.
   *   No quorum is required while a committed configuration change is unapplied, because the voters are then outdated.
   */
  stepDown(): boolean {
    return this.#guarded(stepDown);
  }

  /** Makes a follower forget its leader, so that it grants pre-votes immediately. */
  forgetLeader(): void {
    this.#stepLocal(new Message(MessageType.ForgetLeader));
  }

  /** Reports that a message to `id` could not be sent. */
  reportUnreachable(id: NodeId): void {
    this.#stepLocal(new Message(MessageType.Unreachable, NONE, id));
  }

  /**
   * Reports that the process of `id` has exited: it closed all connections and refused a new one. Call this
   * once per exit, after stepping every message that arrived on those connections.
   *
   * If `id` is the leader, the followers that receive this report elect a new one without waiting for an
   * election timeout. A false report to a minority is harmless, because the others keep the leader. Does
   * nothing if `preVote` or `checkQuorum` is off, under `compat: "etcd2"`, or with lease reads.
   */
  reportPeerDown(id: NodeId): void {
    this.#guarded((raft) => raft.peerDown(id));
  }

  /** Reports whether the snapshot was sent to `id` successfully. */
  reportSnapshot(id: NodeId, ok: boolean): void {
    const message = new Message(MessageType.SnapStatus, NONE, id);
    message.reject = !ok;
    this.#stepLocal(message);
  }

  /** Returns whether `ready` has any work to return. This check is cheap. */
  hasReady(): boolean {
    this.#assertUsable();
    return this.#ready.hasReady();
  }

  /**
   * Returns the pending work. Later inputs do not change or invalidate the returned Ready.
   *
   * @throws {RaftError} E_FATAL in synchronous mode if the previous Ready has not been advanced.
   */
  ready(): Ready {
    this.#assertUsable();
    try {
      if (this.#ready.isOutstanding) throw fatal("ready was called twice without advance");
      const ready = this.#ready.take();
      this.#raft.checkInvariants();
      return ready;
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  /**
   * Reports that the last Ready has been persisted and applied. Entries appended or overwritten after that
   * Ready was taken are not affected. Synchronous mode only.
   *
   * @param ready Optional. If given, it must be the outstanding Ready.
   * @throws {RaftError} E_FATAL if no Ready is outstanding, or `ready` is a different one.
   */
  advance(ready?: Ready): void {
    this.#assertUsable();
    try {
      if (!this.#ready.isOutstanding) throw fatal("advance was called without ready");
      if (ready !== undefined && ready !== this.#ready.lastTaken) throw fatal("advance got another Ready");
      this.#ready.advance();
      this.#raft.checkInvariants();
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  /**
   * Returns the log entries in [lo, hi), including unstable ones.
   *
   * @throws {RaftError} E_COMPACTED or E_UNAVAILABLE if the log does not contain the whole range.
   */
  entries(lo: number, hi: number): readonly Entry[] {
    const { log } = this.#raft;
    if (hi > log.lastIndex + 1) {
      throw new RaftError(
        "E_UNAVAILABLE",
        `entries up to ${hi} are unavailable, the last is ${log.lastIndex}`,
      );
    }
    const entries = log.slice(lo, hi, Number.POSITIVE_INFINITY);
    if (isEntries(entries)) return entries;
    throw new RaftError("E_COMPACTED", `entry ${lo} was compacted, the first is ${log.firstIndex}`);
  }

  /** Changes the compatibility mode. Allowed at any time. */
  setCompat(compat: Compat): void {
    this.#assertUsable();
    this.#raft.setCompat(compat);
  }

  /**
   * Overrides the randomized election timeout until the next term or role change. For tests and trace
   * replays.
   */
  setRandomizedElectionTimeout(ticks: number): void {
    this.#raft.randomizedElectionTimeout = ticks;
  }

  /** Returns a copy of the node's current state, for monitoring and debugging. */
  status(): Status {
    return readStatus(this.#raft);
  }

  #propose(type: EntryType, data: readonly Uint8Array[]): ProposeResult {
    this.#assertUsable();
    const raft = this.#raft;
    try {
      const isLeader = raft.role === Role.Leader;
      const index = isLeader ? raft.log.lastIndex + 1 : 0;
      const term = isLeader ? raft.term : 0;
      let entries: Entry[] = [];
      for (let i = 0; i < data.length; i++) {
        const bytes = data[i]!;
        entries = pushed(entries, {
          term,
          index: isLeader ? index + i : 0,
          type,
          data: bytes.length === 0 ? null : bytes,
        });
      }
      const isAccepted = isLeader ? proposeEntries(raft, entries) : this.#forward(entries);
      raft.checkInvariants();
      if (!isAccepted) return { ok: false, code: "E_PROPOSAL_DROPPED", lead: raft.lead };
      return isLeader ? { ok: true, forwarded: false, index, term } : FORWARDED;
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  #forward(entries: readonly Entry[]): boolean {
    const message = new Message(MessageType.Prop, NONE, this.id);
    message.entries = entries;
    return this.#raft.step(message);
  }

  #stepLocal(message: Message): boolean {
    this.#assertUsable();
    try {
      const isAccepted = this.#raft.step(message);
      this.#raft.checkInvariants();
      return isAccepted;
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  /** Runs an input, and fails the node if it throws. Hot paths repeat this inline to avoid the closure. */
  #guarded<T>(input: (raft: Raft) => T): T {
    this.#assertUsable();
    try {
      const result = input(this.#raft);
      this.#raft.checkInvariants();
      return result;
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  #assertUsable(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #fail(cause: unknown): RaftError {
    const isFatal = cause instanceof RaftError && cause.code === "E_FATAL";
    this.#failure = isFatal
      ? cause
      : fatal("the node has failed: its storage or an assertion threw", { cause });
    return this.#failure;
  }
}
