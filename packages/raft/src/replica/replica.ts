// Runs a replicated state machine on the driver, so that any member accepts commands.
//
//   propose ─► Outbox ─► node.submit ─► leader ─► raft log ─► ReplicatedState ─► application
//                ▲ resends until applied                            │ skips duplicates
//                └────────────────────── outcome ───────────────────┘

import { messageOf } from "@kv/shared/error-message";
import { fatal } from "../assert.ts";
import { RaftError } from "../errors.ts";
import type { Message } from "../message.ts";
import type { InternalSnapshotPolicy } from "../node/auto-snapshots.ts";
import { RaftNode, type SubmitOutcome, type WaitOptions } from "../node/index.ts";
import { startDeadline, Waiter } from "../node/waiter.ts";
import { DEFAULT_ELECTION_TICKS } from "../options.ts";
import { NONE, Role, type NodeId } from "../types.ts";
import { acceptsCommands, isUpgradeDue } from "./format-upgrade.ts";
import { encodeFormat, encodeRelease, encodeSession } from "./format.ts";
import type {
  AnyMachine,
  MemberRecord,
  ProposeOptions,
  ReplicaDriver,
  ReplicaMember,
  ReplicaOptions,
} from "./interfaces.ts";
import { maybeStepDown, transferByName } from "./leadership.ts";
import { MemberChanges } from "./member-changes.ts";
import { memberContext } from "./membership.ts";
import { metricsOf, type ReplicaMetrics } from "./metrics.ts";
import { Outbox } from "./outbox.ts";
import type { Outcome } from "./outcome.ts";
import { ReplicatedState, type StateObserver } from "./replicated-state.ts";
import { RetryWindow } from "./retry-window.ts";
import { explainConflict } from "./unrelated-log.ts";

const DEFAULT_HEARTBEAT_MS = 100;
const DEFAULT_RETRY_WINDOW_MS = 30_000;
/** Limits the cost of encoding the request IDs: a snapshot follows at least one entry per this many IDs. */
const REQUESTS_PER_ENTRY = 2;
/** How many election timeouts `stop` waits for pending commands. It outlasts a failover with a split vote. */
const DRAIN_ELECTIONS = 5;
/** A nonce combines two random numbers below this limit. */
const NONCE_HALF = 2 ** 26;

/**
 * Starts a replica, which runs until it is stopped, is removed or fails.
 *
 * @throws {RaftError} E_CONFIG for invalid options, or E_FATAL if the snapshot cannot be restored.
 */
export function runReplica<Command, Result>(
  options: ReplicaOptions<Command, Result, AnyMachine<Command, Result>>,
): ReplicaDriver<Command, Result> {
  return new ReplicaNode(options);
}

/** The implementation of `ReplicaDriver`, which documents its members. */
export class ReplicaNode<Command, Result> implements ReplicaDriver<Command, Result> {
  readonly id: string;
  readonly node: RaftNode;
  readonly stopped: Promise<"stopped" | "removed">;
  readonly #options: ReplicaOptions<Command, Result, AnyMachine<Command, Result>>;
  readonly #state: ReplicatedState<Command, Result>;
  readonly #outbox: Outbox<Result>;
  readonly #changes: MemberChanges;
  readonly #retryWindow: RetryWindow;
  /** The kinds of `apply` errors that have been reported, and until when they are suppressed. */
  #reported = { kinds: new Set<string>(), untilMs: Number.NEGATIVE_INFINITY };
  readonly #heartbeatMs: number;
  readonly #electionMs: number;
  readonly #nonce: number;
  readonly #ended = Promise.withResolvers<"stopped" | "removed">();
  /** The latest request to open a session or to switch the format. */
  #opening = { step: "", dueMs: 0 };
  #cancelTimer: () => void = () => {};
  #isConfirmed = true;
  #isScheduled = false;
  /** When this member stops because it was removed, or Infinity. */
  #exitMs = Number.POSITIVE_INFINITY;
  #failure: RaftError | null = null;
  /** Set from the call to `stop` on. New commands are then rejected. */
  #stopping: Promise<void> | null = null;
  /** Resolves when `stop` no longer waits for pending commands. */
  readonly #drained = Promise.withResolvers<void>();
  /** Set after that wait. Nothing is sent or resent from then on. */
  #isHalted = false;
  /** The last value that was passed to `onLeaderChange`. */
  #reportedLeader: string | null = null;

  /** @param onOutcome observes the outcome of each command, for `TestCluster`. */
  constructor(
    options: ReplicaOptions<Command, Result, AnyMachine<Command, Result>>,
    onOutcome?: (index: number, outcome: Outcome) => void,
  ) {
    const { self, clock, random, machine, heartbeatMs = DEFAULT_HEARTBEAT_MS } = options;
    const { strict, memory, retryWindowMs = DEFAULT_RETRY_WINDOW_MS } = options;
    if (!(retryWindowMs > 0 && Number.isFinite(retryWindowMs)))
      throw new RaftError("E_CONFIG", "retryWindowMs must be a positive number");
    this.#retryWindow = new RetryWindow(retryWindowMs);
    this.id = self.id;
    this.stopped = this.#ended.promise;
    this.#options = options;
    this.#heartbeatMs = heartbeatMs;
    const resendMs = (this.#electionMs = heartbeatMs * DEFAULT_ELECTION_TICKS);
    this.#nonce = random(NONCE_HALF) * NONCE_HALF + random(NONCE_HALF);
    const submit = (data: Uint8Array): SubmitOutcome => this.node.submit(data);
    const timeMs = (): number | null => (this.#state.sessions.format < 3 ? null : this.#wallTimeMs());
    this.#outbox = new Outbox({ nodeId: self.nodeId, clock, resendMs, submit, timeMs });
    const observer: StateObserver = {
      strict,
      onError: (error) => this.#reportApplyError(error),
      onOutcome: (id, outcome, index) => {
        onOutcome?.(index, outcome);
        this.#outbox.applied(id, outcome);
      },
      onChange: () => this.#onChange(),
    };
    const owner = { nodeId: self.nodeId, snapshotIndex: () => memory.snapshot().meta.index };
    this.#state = new ReplicatedState(machine, observer, owner);
    this.node = this.#startNode();
    this.#changes = new MemberChanges({
      node: this.node,
      clock,
      resendMs,
      membership: () => this.#state.membership,
      hasStarted: (nodeId) => this.hasStarted(nodeId),
      isReachable: options.isReachable ?? (() => Promise.resolve(true)),
    });
    this.node.on("dropped", (data) => this.returned(data));
    this.node.on("leader", ({ lead }) => {
      if (lead === NONE) this.#schedule();
      else this.onLeaderReconnected();
    });
    if (options.confirmed !== undefined) void this.#awaitConfirmation(options.confirmed);
    const { failure } = options;
    if (failure?.aborted === true) this.#fail(failure.reason);
    else failure?.addEventListener("abort", () => this.#fail(failure.reason), { once: true });
    this.#tick();
  }

  get leader(): string | null {
    return this.#state.membership.get(this.node.leader)?.id ?? null;
  }

  get members(): readonly ReplicaMember[] {
    return this.#state.membership.members;
  }

  async ready({ timeoutMs = Number.POSITIVE_INFINITY, ...options }: WaitOptions = {}): Promise<void> {
    const { self, clock } = this.#options;
    const remaining = startDeadline(clock, { ...options, timeoutMs });
    const timeoutError = (): RaftError =>
      new RaftError("E_UNAVAILABLE", `timed out before ${self.id} became a voter`);
    // Compare raft IDs, because the raft log can have an earlier member of the same name.
    while (this.#state.membership.get(self.nodeId)?.isLearner !== false) {
      if (this.#isHalted) throw this.#stopError();
      const nextTick = new Waiter<void>(clock, remaining(), timeoutError);
      await nextTick.promise.finally(clock.after(this.#heartbeatMs, () => nextTick.resolve()));
    }
    await this.read(remaining());
  }

  propose(command: Command, options: ProposeOptions = {}): Promise<Result> {
    return this.#stopping === null
      ? this.#outbox.propose(command, options)
      : Promise.reject(this.#stopError());
  }

  async read(options: WaitOptions = {}): Promise<void> {
    // A read from before a snapshot can resolve while that is being restored. The next read waits for it.
    do await this.node.read(options);
    while (this.#state.isRestoring);
  }

  addMember(member: MemberRecord, options: WaitOptions = {}): Promise<void> {
    return this.#changes.add(member, options);
  }

  removeMember(id: string, options: WaitOptions = {}): Promise<void> {
    return this.#changes.remove(id, options);
  }

  async transferLeader(id: string, options: WaitOptions = {}): Promise<void> {
    const remaining = startDeadline(this.#options.clock, options);
    await this.read(options);
    await transferByName(this.node, this.#state.membership, id, remaining());
  }

  metrics(): ReplicaMetrics {
    return metricsOf(this.node.status(), this.members, this.#outbox.results.length);
  }

  step(message: Message): void {
    this.node.step(message);
  }

  get firstNonce(): number | null | undefined {
    return this.#state.sessions.firstNonce;
  }

  hasStarted(nodeId: NodeId): boolean {
    return this.#state.sessions.byMember.has(nodeId);
  }

  isRemoved(nodeId: NodeId): boolean {
    return this.#state.membership.removed.has(nodeId);
  }

  reportRemoved(): void {
    this.#exitMs = 0;
    this.#schedule();
  }

  returned(data: readonly Uint8Array[]): void {
    this.#outbox.returned(data);
  }

  onLeaderReconnected(): void {
    this.#outbox.markAllDue();
    this.#opening.dueMs = 0;
    this.#schedule();
  }

  stop(): Promise<void> {
    if (this.#stopping !== null) return this.#stopping;
    this.#stopping = this.#stop();
    const finish = (error: unknown): void => {
      if (error === null) this.#ended.resolve(this.#isLeaving ? "removed" : "stopped");
      else this.#ended.reject(error);
    };
    this.#stopping.then(
      () => finish(this.#failure),
      (error: unknown) => finish(this.#failure ?? error),
    );
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  get #isLeaving(): boolean {
    return this.#exitMs !== Number.POSITIVE_INFINITY;
  }

  #startNode(): RaftNode {
    const { self, bootstrap, memory, stable, snapshotFiles, transport, clock, random } = this.#options;
    const { reportsSnapshots = false, snapshotEntries, onSnapshotError } = this.#options;
    const peers = bootstrap?.map((member) => ({ id: member.nodeId, context: memberContext(member) }));
    const snapshots: InternalSnapshotPolicy = {
      take: () => this.#state.snapshot(),
      onError: onSnapshotError,
      minEntries: () => this.#state.sessions.requests.size / REQUESTS_PER_ENTRY,
      ...(snapshotEntries === undefined ? {} : { everyEntries: snapshotEntries }),
    };
    return new RaftNode({
      raft: { id: self.nodeId, random, ...(reportsSnapshots ? { retrySnapshotOnUnreachable: false } : {}) },
      ...(reportsSnapshots ? { snapshotTimeoutMs: Number.POSITIVE_INFINITY } : {}),
      ...(peers === undefined ? {} : { bootstrap: peers }),
      ...(snapshotFiles === undefined ? {} : { snapshotFiles }),
      memory,
      stable,
      transport,
      clock,
      machine: this.#state,
      tickMs: this.#heartbeatMs,
      hasReaders: () => false,
      snapshots,
      onFatal: (error) => {
        this.#failure = explainConflict(error, self.id, this.#state.membership);
        this.#schedule();
      },
    });
  }

  async #awaitConfirmation(confirmed: Promise<void>): Promise<void> {
    this.#isConfirmed = false;
    try {
      await confirmed;
      this.#isConfirmed = true;
      this.#schedule();
    } catch (cause) {
      this.#fail(cause);
    }
  }

  #fail(cause: unknown): void {
    this.#failure ??= fatal(messageOf(cause), { cause });
    this.#schedule();
  }

  // Runs inside the raft loop, and before `node` is set if there is a snapshot to restore.
  #onChange(): void {
    const { self, clock, onMembers } = this.#options;
    const session = this.#state.sessions.byMember.get(self.nodeId);
    if (session?.nonce === this.#nonce && acceptsCommands(this.#state)) this.#outbox.useSession(session);
    // A removed leader keeps running briefly, so that its last commit index reaches the followers.
    if (this.isRemoved(self.nodeId))
      this.#exitMs = Math.min(this.#exitMs, clock.now() + 2 * this.#heartbeatMs);
    onMembers?.(this.members);
    this.#schedule();
  }

  // Limits the rate for each kind of error, so that frequent rejections cannot hide a rare failure.
  #reportApplyError(error: unknown): void {
    // oxlint-disable-next-line no-console -- without a handler, the failure would go unnoticed
    const { clock, onApplyError = console.error } = this.#options;
    if (clock.now() >= this.#reported.untilMs)
      this.#reported = { kinds: new Set(), untilMs: clock.now() + this.#electionMs };
    const kind = ["name", "code"].map((key) => String(Reflect.get(Object(error), key))).join();
    if (this.#reported.kinds.has(kind)) return;
    this.#reported.kinds.add(kind);
    onApplyError(error);
  }

  #tick(): void {
    this.#cancelTimer = this.#options.clock.after(this.#heartbeatMs, () => {
      this.#tick();
      this.#advance();
      const count = this.#retryWindow.tick(this.#state.sessions, this.#options.clock.now());
      if (count !== null && this.node.role === Role.Leader) this.node.submit(encodeRelease(count));
    });
  }

  // Nothing may be proposed from inside the raft loop, so events only schedule the work.
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.clock.defer(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    // `node` is missing if the constructor threw after restoring a snapshot.
    if (this.#isHalted || (this.node as RaftNode | undefined) === undefined) return;
    if (this.#failure !== null || this.#options.clock.now() >= this.#exitMs) {
      this.#drained.resolve(); // no pending command can finish
      void this.stop(); // `stopped` reports the result
      return;
    }
    if (this.#outbox.isOpen) this.#outbox.sendDue();
    this.#maybeOpenSession();
    this.#changes.advance();
    this.#maybeReportLeader(this.leader);
  }

  #maybeReportLeader(leader: string | null): void {
    if (leader === this.#reportedLeader) return;
    this.#reportedLeader = leader;
    try {
      this.#options.onLeaderChange?.(leader);
    } catch (error) {
      this.#fail(error);
    }
  }

  // Requests the session after the last one that this member has applied. If the raft log holds a later one, the
  // request fails, and applying that session triggers another request.
  #maybeOpenSession(): void {
    const { self } = this.#options;
    if (!this.#isConfirmed || this.#state.membership.get(self.nodeId) === undefined) return;
    const { byMember, format } = this.#state.sessions;
    const session = byMember.get(self.nodeId);
    const epoch = (session?.epoch ?? 0) + 1;
    // Format 1 can forget a request ID within the retry window, so a release entry first switches to format 2.
    if (format === 1) this.#request("release", encodeRelease(0));
    else if (!this.#outbox.isOpen && session?.nonce !== this.#nonce)
      this.#request(`session ${epoch}`, encodeSession(self, epoch, this.#nonce));
    else if (isUpgradeDue(this.#state)) this.#request("format", encodeFormat(this.#wallTimeMs()));
  }

  // Submits the entry for a step, at most once per election timeout.
  #request(step: string, entry: Uint8Array): void {
    const nowMs = this.#options.clock.now();
    if (step === this.#opening.step && nowMs < this.#opening.dueMs) return;
    if (this.node.submit(entry) === "ok") this.#opening = { step, dueMs: nowMs + this.#electionMs };
  }

  #wallTimeMs(): number {
    // oxlint-disable-next-line no-restricted-globals -- only a default; the simulator passes virtual time
    const { wallClock = Date.now } = this.#options;
    // JSON has no NaN or Infinity, and no member could decode such an entry.
    const timeMs = Math.floor(wallClock());
    return Number.isSafeInteger(timeMs) ? timeMs : 0;
  }

  async #stop(): Promise<void> {
    await this.#drain();
    this.#isHalted = true;
    this.#cancelTimer();
    this.#maybeReportLeader(null);
    try {
      await maybeStepDown(this.node, this.#state.membership, { timeoutMs: this.#electionMs });
      await this.node.stop();
    } finally {
      this.#outbox.rejectAll(this.#stopError());
      this.#changes.rejectAll(this.#stopError(), this.#isLeaving);
      await this.#options.onStop?.();
    }
  }

  // Ticks continue meanwhile, so that commands are resent after a failover.
  async #drain(): Promise<void> {
    const { promise, resolve } = this.#drained;
    void Promise.allSettled(this.#outbox.results).then(() => resolve());
    const cancel = this.#options.clock.after(DRAIN_ELECTIONS * this.#electionMs, resolve);
    await promise;
    cancel();
  }

  #stopError(): RaftError {
    if (this.#failure !== null) return this.#failure;
    return new RaftError(
      "E_STOPPED",
      this.#isLeaving ? "this member was removed" : "the replica was stopped",
    );
  }
}
