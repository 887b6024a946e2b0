// A running member. The Ready loop (loop.ts) connects raft to its storage, transport and state machine.
//
//   submit, propose, read ─►          ┌─► StableStorage
//   step (peer messages)  ─►  loop ───┼─► Transport
//   clock                 ─►          └─► StateMachine

import { nodeIdFromHalves } from "../codec/node-id.ts";
import { RaftError } from "../errors.ts";
import type { Message } from "../message.ts";
import type { Compat } from "../options.ts";
import {
  ConfChangeTransition,
  EntryType,
  NONE,
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  type NodeId,
  type Role,
} from "../types.ts";
import { addMember, type AddMemberOptions } from "./add-member.ts";
import type { NodeEvents } from "./events.ts";
import type { NodeStatus, SubmitOutcome } from "./status.ts";
import type { AsyncNodeOptions, NodeOptions } from "./options.ts";
import { connectParts, type Parts } from "./wiring.ts";
import { ChangeProposal, DataProposal, type Proposed } from "./proposal.ts";
import { validateBytes, validateChange, validateSubmittedChange } from "./validate.ts";
import { checkSnapshotRequest, type SnapshotRequest } from "./create-snapshot.ts";
import { transferLeader } from "./transfer.ts";
import { Waiter, type WaitOptions } from "./waiter.ts";

/** Upper bound of the random number that distinguishes this incarnation of the node from earlier ones. */
const MAX_INCARNATION = 2 ** 30;

/**
 * Starts a node, which runs until `stop` is called or it fails.
 *
 * If `memory` has a snapshot, this restores the state machine from it before returning, unless `raft.applied`
 * shows that the state machine already includes it.
 *
 * @throws {RaftError} E_CONFIG for invalid options, or E_FATAL for corrupt storage.
 */
export function runNode(options: NodeOptions | AsyncNodeOptions): RaftNode {
  return new RaftNode(options);
}

/** A running node. It has at most one save and one local snapshot in flight. */
export class RaftNode implements AsyncDisposable {
  readonly #options: NodeOptions | AsyncNodeOptions;
  readonly #parts: Parts;
  readonly #incarnation: number;
  #changeCount = 0;
  #stopped: Promise<void> | null = null;

  constructor(options: NodeOptions | AsyncNodeOptions) {
    this.#options = options;
    this.#incarnation = options.raft.random(MAX_INCARNATION);
    this.#parts = connectParts(options, this.#incarnation, {
      onSnapshotSent: (to, delivered) => this.reportSnapshot(to, delivered),
      onFailed: (error) => this.#onFailed(error),
    });
  }

  /** This node's ID. */
  get id(): NodeId {
    return this.#parts.raft.id;
  }

  /**
   * When the latest tick was due, so that the application can wake up together with the node.
   *
   * @internal
   */
  get tickedAtMs(): number {
    return this.#parts.loop.tickedAtMs;
  }

  /** The current term. */
  get term(): number {
    return this.#parts.raft.term;
  }

  /** This node's current role. */
  get role(): Role {
    return this.#parts.raft.role;
  }

  /** The ID of the known leader, or "0" if there is none. */
  get leader(): NodeId {
    return this.#parts.raft.lead;
  }

  /** Index of the last entry applied to the state machine. */
  get appliedIndex(): number {
    return this.#parts.apply.applied;
  }

  /** The configuration at `appliedIndex`. Use it when creating a snapshot. */
  get appliedConfState(): ConfState {
    return this.#parts.apply.confState;
  }

  /**
   * Proposes data without waiting for the result. A follower forwards it to the leader. Submissions from one
   * event-loop iteration form one batch. `data` is retained, not copied.
   *
   * Without a leader the data is dropped, as in etcd, because it might otherwise be applied long after its
   * client has left. To learn the outcome, recognize the entry when it is applied, and use a timeout.
   *
   * The data is appended in the current `term` or never. If an entry from a later term is applied first, the
   * data was lost and is safe to resubmit, **unless `restore` was called in between**: the snapshot may
   * include it. The "dropped" event gives earlier notice for data that never left this node.
   */
  submit(data: Uint8Array): SubmitOutcome {
    const invalid = validateBytes(data, "data");
    if (invalid !== null) throw invalid;
    const rejection = this.#rejection();
    if (rejection !== null) return rejection;
    this.#parts.proposals.submit(data, this.#parts.raft.term);
    this.#parts.loop.schedule();
    return "ok";
  }

  /**
   * On a leader, returns the data of the unapplied normal entries that precede the next submission. A forwarded proposal
   * that arrives later does not overtake that submission.
   *
   * @internal
   */
  unappliedData(): Uint8Array[] {
    const { raft, apply, proposals } = this.#parts;
    const entries = raft.entries(apply.applied + 1, raft.status().lastIndex + 1);
    const logged = entries.flatMap(({ type, data }) =>
      type === EntryType.Normal && data !== null ? [data] : [],
    );
    return logged.concat(proposals.submitted);
  }

  /**
   * Like `submit`, for a configuration change. If another change is still unapplied, the leader replaces this
   * one with a no-op. Raft ignores a change that removes the last voter, but the state machine still sees it
   * and must reject it too.
   */
  submitConfChange(change: ConfChange): SubmitOutcome {
    const invalid = validateSubmittedChange(change);
    if (invalid !== null) throw invalid;
    const rejection = this.#rejection();
    if (rejection !== null) return rejection;
    this.#parts.proposals.submitChange(change, this.#parts.raft.term);
    this.#parts.loop.schedule();
    return "ok";
  }

  /**
   * Proposes data on the leader and resolves once it is applied locally. If there is no leader, waits for
   * one. `data` is retained, not copied.
   *
   * Rejects with `signal.reason` or a RaftError:
   * - E_PROPOSAL_DROPPED, E_BUSY, E_STOPPED, E_FATAL: not proposed. On a follower, `details.lead` is the
   *   leader.
   * - E_LOST: proposed, but will never be committed.
   * - E_UNKNOWN: may still be committed.
   */
  propose(data: Uint8Array, options: WaitOptions = {}): Promise<Proposed> {
    const error = this.#proposalError() ?? validateBytes(data, "data");
    if (error !== null) return Promise.reject(error);
    const proposal = new DataProposal(data, this.#parts.clock, options);
    this.#parts.proposals.add(proposal);
    this.#parts.loop.schedule();
    return proposal.promise;
  }

  /**
   * Proposes a configuration change on the leader and resolves once it is applied locally. Rejects like
   * `propose`, or with E_CONF_CHANGE if the change was rejected.
   */
  changeMembership(change: Omit<ConfChange, "id">, options: WaitOptions = {}): Promise<ConfState> {
    const id = nodeIdFromHalves(this.#incarnation, ++this.#changeCount);
    return this.#changeMembership({ ...change, id }, options);
  }

  /**
   * Proposes several changes atomically using joint consensus (Ongaro's thesis, section 4.3). Resolves once
   * the joint configuration is applied locally. The leader leaves it automatically, which emits "membership".
   *
   * Rejects like `changeMembership`, or with E_CONFIG if `changes` is empty. Does not call `applyConfChange`.
   */
  changeMembershipJointly(changes: ConfChangeV2["changes"], options: WaitOptions = {}): Promise<ConfState> {
    if (changes.length === 0) return Promise.reject(new RaftError("E_CONFIG", "changes must not be empty"));
    const change = { transition: ConfChangeTransition.JointImplicit, changes, context: null };
    return this.#changeMembership(change, options);
  }

  /**
   * Waits until a read from the local state machine is linearizable, that is, until it includes everything
   * committed before this call (Raft paper, section 8). Resolves to the read index.
   *
   * Rejects with `signal.reason`, E_UNAVAILABLE on timeout, E_STOPPED or E_FATAL.
   */
  read(options: WaitOptions = {}): Promise<number> {
    const error = this.#parts.loop.endError();
    if (error !== null) return Promise.reject(error);
    const timeoutMs = options.signal === undefined ? (options.timeoutMs ?? null) : null;
    const shared = timeoutMs === null ? null : this.#parts.reads.share(timeoutMs);
    if (shared !== null) return shared;
    const waiter = new Waiter<number>(
      this.#parts.clock,
      options,
      () => new RaftError("E_UNAVAILABLE", "timed out before a quorum confirmed the leader"),
    );
    this.#parts.reads.add(waiter, timeoutMs);
    this.#parts.loop.schedule();
    return waiter.promise;
  }

  /**
   * Adds a voter safely: adds it as a learner and promotes it once it has caught up. Call this on the leader.
   * The new member must be running with empty storage, no `bootstrap`, and an ID that was never used.
   *
   * Rejects like `changeMembership`, or with E_UNAVAILABLE if the member does not catch up in time. It then
   * remains a learner, so either call this again or remove it.
   */
  addMember(id: NodeId, options: AddMemberOptions = {}): Promise<ConfState> {
    return addMember(this.#parts, this.changeMembership.bind(this), id, options);
  }

  /**
   * Transfers leadership and resolves when `to` is the leader. Rejects with `signal.reason`, E_STOPPED or
   * E_FATAL, or with E_UNAVAILABLE if `to` is ineligible or the transfer times out.
   */
  async transferLeader(to: NodeId, options: WaitOptions = {}): Promise<void> {
    const error = this.#parts.loop.endError();
    if (error !== null) throw error;
    await transferLeader(this.#parts, to, options);
  }

  /** Starts an election if this node is eligible. */
  campaign(): void {
    this.#parts.loop.input((raft) => raft.campaign());
  }

  /** Accepts a message from a peer. Never throws: invalid or excess messages are dropped and counted. */
  step(message: Message): void {
    this.#parts.loop.step(message);
  }

  /** Reports that the transport could not deliver a message to `id`. */
  reportUnreachable(id: NodeId): void {
    this.#parts.loop.input((raft) => raft.reportUnreachable(id));
  }

  /**
   * Reports that the process of `id` has exited: it closed its last connection and refused a new one. If `id` is
   * the leader, the members that get this report elect a new one without waiting for an election timeout.
   *
   * Members that still hear from the leader keep it, but a false report to a majority deposes it. Do not report
   * timeouts or closed connections alone.
   */
  reportPeerDown(id: NodeId): void {
    this.#parts.loop.peerDown(id);
  }

  /**
   * Reports whether a snapshot reached `id`. Call this for every Snap message passed to `Transport.send`.
   * With `sendSnapshot`, its promise reports the result instead.
   */
  reportSnapshot(id: NodeId, delivered: boolean): void {
    this.#parts.loop.input((raft) => {
      this.#parts.sender.onResult(id, delivered);
      this.#parts.reporter.snapshotSent(id, delivered);
      raft.reportSnapshot(id, delivered);
    });
  }

  /** Changes the compatibility mode. See `Compat`. */
  setCompat(compat: Compat): void {
    this.#parts.loop.input((raft) => raft.setCompat(compat));
  }

  /**
   * Persists a snapshot and compacts the entries that it covers. Applying continues in the meantime. Only one
   * snapshot can be in progress.
   *
   * Do not call this from inside the state machine, where its state and `appliedIndex` differ. Read the
   * index, configuration and data together after `apply` has returned, for example in an "applied" listener.
   * If reading the state is asynchronous, use `NodeOptions.snapshots`, which suspends applying.
   *
   * @throws {RaftError} E_BUSY during another snapshot or a state machine call, E_SNAP_OUT_OF_DATE if an
   *   equal or newer snapshot exists, E_UNAVAILABLE if the index exceeds `appliedIndex`, E_STOPPED, or
   *   E_FATAL if the disk failed. An error thrown by the request's `data` is rethrown, and the node keeps
   *   running.
   */
  async createSnapshot(request: SnapshotRequest): Promise<void> {
    const { applied: appliedIndex, isBusy } = this.#parts.apply;
    if (this.#parts.loop.endError() === null) checkSnapshotRequest(request, { appliedIndex, isBusy });
    await this.#parts.createSnapshot(request);
  }

  /**
   * Takes a snapshot with `NodeOptions.snapshots` ahead of schedule. Resolves once a durable snapshot includes
   * everything applied before this call. Rejects with the error of `take`, E_CONFIG, E_STOPPED or E_FATAL.
   */
  async takeSnapshot(): Promise<void> {
    const { snapshots, apply, nextSnapshotIndex, loop, clock, tickMs } = this.#parts;
    if (snapshots === null) throw new RaftError("E_CONFIG", "takeSnapshot needs the snapshots option");
    const index = apply.applied;
    for (let delayMs = 0; nextSnapshotIndex() <= index; delayMs = tickMs) {
      await new Promise<void>((resolve) => void clock.after(delayMs, resolve));
      if (loop.endError() === null) await apply.settled();
      const error = loop.endError();
      if (error !== null) throw error;
      if (apply.isBusy || snapshots.isTaking || nextSnapshotIndex() > index) continue;
      await snapshots.take((cause) => {
        throw cause;
      });
    }
  }

  /** Returns a copy of the node's status and metrics. */
  status(): NodeStatus {
    return {
      ...this.#parts.raft.status(),
      isFailed: this.#parts.loop.state === "failed",
      isSaving: this.#parts.disk.isSaving,
      queuedProposals: this.#parts.proposals.length,
      droppedProposals: this.#parts.proposals.droppedCount,
      droppedMessages: this.#parts.loop.droppedMessageCount,
      metrics: { ...this.#parts.reporter.metrics },
    };
  }

  /** Adds a listener and returns a function that removes it. If a listener throws, the node fails. */
  on<Name extends keyof NodeEvents>(name: Name, listener: (event: NodeEvents[Name]) => void): () => void {
    return this.#parts.reporter.events.on(name, listener);
  }

  /**
   * Stops accepting work, finishes the current save and snapshot, rejects pending requests and closes the
   * stable storage. Idempotent.
   */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  /** Calls `stop`. Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #changeMembership(change: ConfChange | ConfChangeV2, options: WaitOptions): Promise<ConfState> {
    const error = this.#proposalError() ?? validateChange(change);
    if (error !== null) return Promise.reject(error);
    const proposal = new ChangeProposal(change, this.#parts.clock, options);
    this.#parts.proposals.addChange(proposal);
    this.#parts.loop.schedule();
    return proposal.promise;
  }

  async #stop(): Promise<void> {
    await this.#parts.loop.stop();
    await this.#parts.disk.settled();
    this.#rejectAll(new RaftError("E_STOPPED", "the node was stopped"));
    await this.#parts.disk.close();
  }

  #onFailed(error: RaftError): void {
    this.#rejectAll(error);
    const { onFatal } = this.#options;
    if (onFatal === undefined && !this.#parts.reporter.events.has("error")) {
      // oxlint-disable-next-line no-console -- without a handler, the failure would go unnoticed
      console.error(error);
    }
    onFatal?.(error);
    this.#parts.reporter.events.emit("error", error);
  }

  #rejectAll(error: RaftError): void {
    for (const proposal of this.#parts.pending.takeAll()) proposal.abort(error);
    for (const proposal of this.#parts.proposals.takeAll()) proposal.abort(error);
    this.#parts.reads.rejectAll(error);
  }

  #rejection(): SubmitOutcome | null {
    if (this.#parts.loop.state !== "running") return "stopped";
    if (this.#parts.raft.lead === NONE) return "dropped";
    return this.#parts.proposals.isFull ? "busy" : null;
  }

  #proposalError(): RaftError | null {
    const error = this.#parts.loop.endError();
    if (error !== null || !this.#parts.proposals.isFull) return error;
    return new RaftError("E_BUSY", "too many proposals are waiting");
  }
}
