// Manages proposals: assigns an ID, encodes and submits each request, and waits until it is applied or times
// out.
//
// A leader change loses uncommitted proposals, which are retried transparently. Retrying too early could
// apply a write twice, because the new leader may still commit the first copy. But a proposal enters the raft
// log in the term in which it was made or not at all, and terms in the log never decrease. So once an entry
// of a later term is applied (every leader appends one), earlier unapplied proposals are definitely lost and
// safe to retry.
//
// A write is retried only if its client is still connected. Otherwise it could overwrite that client's retry
// on another member.
//
// A broken connection to the leader also loses proposals, without a term change. Proposals reach the leader
// in order, so after reconnecting the member proposes a no-op entry, called a sentinel. Any earlier proposal that
// is still pending when the sentinel is applied is definitely lost too.
//
// Hot path: `propose`, one call per write.

import { clientIdentity } from "@kv/http/internal/runtime";
import { ErrorCode, EtcdError, type Store } from "@kv/store";
import type { SubmitOutcome } from "@kv/raft/node";
import { accessGuardsOf, proposeGuarded, type NO_CALLER } from "./access-guards.ts";
import { cancelledError, isCancelled } from "./cancellation.ts";
import { FAILOVER_AFTER_MS, failoverError, mayFailOver, setMayFailOver } from "./failover.ts";
import type { IdGenerator } from "./id-generator.ts";
import { pendingWriteOf } from "./pending-write.ts";
import { ProposalWindow, WINDOWED_BYTES, type Held } from "./proposal-window.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import { encodeRequest, peekRequestId } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import type { RequestContext } from "../api/server-api.ts";
import { Wait, type Delivery, type Sent, type Waiters } from "./wait.ts";
import { encodeEntry, isV2Request, kindOf, type Applied, type Proposal } from "../entries/kinds.ts";
import { isClusterMetadata } from "../entries/v2/v2-kind.ts";
import { rejection } from "../errors/rejection.ts";
import type { Admission, AdmissionGate } from "../memory/admission-gate.ts";

/** Maximum pending requests. It bounds memory, and further requests would time out anyway. */
const PENDING_LIMIT = 65_536;

/** A write whose guards fail this often is rejected as `overloaded`. Each failure means that another write has won. */
const GUARDED_ATTEMPTS_MAX = 64;

const TWO_32 = 0x1_0000_0000;

/** Clock skew up to this is ignored. Above it, the transport logs a warning. */
const CLOCKS_DIFFER_MS = 1_000;

/** Sweeps run several times per second, so a longer gap means that the process was paused. */
const PAUSE_THRESHOLD_MS = 500;

/** If none of this member's proposals is applied for this long, a sentinel checks whether they were lost. */
const PROBE_AFTER_MS = 500;

/** A proposal waits for the window for this fraction of its timeout, so that it has time to commit afterwards. */
const HELD_TIMEOUT_RATIO = 3 / 4;

const STOPPED = "etcdserver: server stopped";

const NANOS_PER_MS = 1_000_000n;

/** A no-op entry, and the IDs of the proposals last sent before it. */
interface Sentinel {
  readonly suffix: number;
  readonly before: Set<number>;
  /** Those that had already timed out. */
  readonly abandoned: readonly number[];
}

/** An encoded proposal that waits for the window. */
interface HeldProposal extends Held {
  readonly data: Uint8Array;
  readonly caller: RequestContext;
}

export interface ProposalsDeps {
  readonly ids: IdGenerator;
  readonly timeoutMs: number;
  /** Returns monotonic milliseconds. */
  readonly now: () => number;
  /** Submits an entry to raft. The entry must be appended in the current term or dropped. */
  readonly submit: (data: Uint8Array) => SubmitOutcome;
  /** Returns the current raft term. */
  readonly term: () => number;
  /** Runs the callback after pending socket input has been read. */
  readonly defer: (callback: () => void) => void;
  /** Returns etcd's timeout message for a request that started at `startMs`. */
  readonly timeoutCause: (startMs: number) => string;
  /** Whether the member has lacked a leader for longer than an ordinary election takes. Default: false. */
  readonly hasLostLeader?: () => boolean;
  /** Enforces quotas and the memory budget. If omitted, every write is admitted. */
  readonly admission?: { readonly store: Store; readonly gate: () => AdmissionGate };
  /** How far the local clock lags behind the clock that expires keys. Default: 0. */
  readonly clockBehindMs?: () => number;
}

/** The pending proposals of one member. */
export class Proposals {
  readonly waiting: Wait<Proposal, Applied> = new Wait((id, delivery) => this.#abandon(id, delivery));
  /** Time from proposal to apply. Reads that share an entry count once. */
  readonly durations: DurationHistogram = slowHistogram();
  /** Number of client requests that timed out or failed over. */
  failedCount: number = 0;
  readonly #deps: ProposalsDeps;
  readonly #window = new ProposalWindow<HeldProposal>();
  #isDrainDue = false;
  /** Whether any request may be waiting to be submitted. */
  #hasUnsent = false;
  /** The proposals that have timed out but may still be applied. They keep their reservations until a sentinel. */
  readonly #abandoned = new Set<number>();
  /** The sentinel in flight. */
  #sentinel: Sentinel | null = null;
  /**
   * The ID suffixes of the entries that this event-loop iteration's quorum reads share, or -1 if there is none. Reads that
   * share an entry fail together, so those that may fail over have their own.
   */
  readonly #sharedSuffixes = { waiting: -1, failover: -1 };
  /** Time of the last sweep, initially the start time. */
  #sweptMs: number;
  /**
   * Whether the last sweep detected a process pause. Requests sent during the pause keep arriving after that
   * sweep, so they too need the disconnect check.
   */
  #wasPaused = false;
  /** Since when this member has waited for any of its proposals to be applied; Infinity if it is not waiting. */
  #stalledSinceMs = Number.POSITIVE_INFINITY;
  #probedMs = Number.NEGATIVE_INFINITY;
  #stopped = false;

  constructor(deps: ProposalsDeps) {
    this.#deps = deps;
    this.#sweptMs = deps.now();
  }

  /**
   * How long this member has been proposing without any of its proposals being applied; 0 if it is not waiting.
   * Keeps growing after the requests time out, until a probe is applied.
   */
  get stalledMs(): number {
    return Math.max(0, this.#deps.now() - this.#stalledSinceMs);
  }

  /**
   * Proposes a request and waits until it is applied locally.
   *
   * If there is no leader, the proposal waits for one. If it is lost in a leader change, it is retried. In
   * both cases it is cancelled instead if `caller` has disconnected.
   *
   * Quorum reads of one event-loop iteration share an entry. This is linearizable, because each read arrives
   * before the entry is proposed and executes when it is applied.
   *
   * @throws {EtcdError} as a rejection: a store error, or 300 on timeout, shutdown or overload.
   * @throws {V3Error} as a rejection, if `caller` may fail over and the member has lost its leader.
   * @throws {AccessChangedError} as a rejection, if the accounts that authorized `caller` have changed.
   * @throws {TypeError} like `validateRequest`.
   */
  propose<P extends Proposal>(request: P, caller: RequestContext | typeof NO_CALLER): Promise<Applied<P>>;
  propose(request: Proposal, caller: RequestContext | null): Promise<Applied> {
    const guards = accessGuardsOf(caller);
    if (guards === undefined) return this.#propose(request, caller, 1);
    return proposeGuarded(request, caller, guards, (guarded) => this.#propose(guarded, caller, 1));
  }

  #propose<P extends Proposal>(
    request: P,
    caller: RequestContext | null,
    attempt: number,
  ): Promise<Applied<P>>;
  #propose(request: Proposal, caller: RequestContext | null, attempt: number): Promise<Applied> {
    const { admission } = this.#deps;
    if (this.#stopped) return Promise.reject(rejection("unavailable", STOPPED));
    if (this.waiting.size >= PENDING_LIMIT) {
      return Promise.reject(overloadedError());
    }
    const kind = kindOf(request);
    const own = kind.prepare(request);
    if (
      admission === undefined ||
      !kind.isBudgeted(own) ||
      admission.gate().isNegligible(own, this.waiting.size)
    )
      return this.#register(request, own, caller, null);
    const admitted = admission.gate().admit(own, attempt > 1);
    if (admitted instanceof EtcdError) return Promise.reject(admitted);
    const guarded = admitted.guards === null ? null : kind.guard(own, admitted.guards, admission.store);
    if (guarded === null) return this.#register(request, own, caller, admitted);
    return this.#register(request, guarded.entry, caller, admitted).then(
      (outcome) => guarded.finish(outcome) ?? this.#admitAgain(own, caller, attempt),
    );
  }

  /** Repeats a write that had no effect because another write has changed the keys that it counted on. */
  #admitAgain(request: Proposal, caller: RequestContext | null, attempt: number): Promise<Applied> {
    if (caller !== null && isCancelled(caller)) throw cancelledError();
    if (attempt === GUARDED_ATTEMPTS_MAX) throw overloadedError();
    return this.#propose(request, caller, attempt + 1);
  }

  /** Submits `own`, which stands for `request`, and waits for it. */
  #register<P extends Proposal>(
    request: Proposal,
    own: P,
    caller: RequestContext | null,
    admitted: Admission | null,
  ): Promise<Applied<P>>;
  #register(
    request: Proposal,
    own: Proposal,
    caller: RequestContext | null,
    admitted: Admission | null,
  ): Promise<Applied> {
    const { ids, admission } = this.#deps;
    const isRead = own.method === "QGET";
    const failsOver = caller !== null && mayFailOver(caller);
    if (failsOver && !isRead) setMayFailOver(caller, false);
    const group = failsOver ? "failover" : "waiting";
    // If the process was paused, the shared entry may have timed out within its iteration.
    if (isRead && this.waiting.has(this.#sharedSuffixes[group]))
      return this.waiting.join(this.#sharedSuffixes[group], own, this.#deps.now());
    const suffix = ids.nextSuffix();
    request.idHigh = own.idHigh = ids.high(suffix);
    request.idLow = own.idLow = suffix % TWO_32;
    kindOf(own).adjustTimes(own, this);
    const write = isRead ? undefined : pendingWriteOf(caller);
    if (write !== undefined) own.once = write.tag(own);
    // Register a read without its caller: other callers share the entry, so one disconnect must not cancel
    // it.
    const result = this.waiting.register(suffix, own, this.#deps.now(), isRead ? null : caller, failsOver);
    if (admitted !== null) admission?.gate().reserve(suffix, admitted);
    if (isRead) this.#share(group, suffix, own);
    else if (caller !== null && (this.#wasPaused || this.#isSweepOverdue()))
      this.#submitIfWanted(suffix, own, caller);
    else this.#submit(suffix, own, caller);
    return result;
  }

  /** Removes and returns the waiters for an entry that is being applied, or null if there are none. */
  take(suffix: number): Waiters<Proposal, Applied> | null {
    if (suffix === this.#sentinel?.suffix) this.#sentinelApplied(this.#sentinel);
    const waiter = this.waiting.take(suffix);
    this.#release(suffix);
    const nowMs = this.#deps.now();
    if (waiter !== null) this.durations.observe((nowMs - waiter.startMs) / 1_000);
    this.#window.applied(suffix, nowMs);
    this.#drainLater();
    this.#stalledSinceMs = this.waiting.size > 0 ? nowMs : Number.POSITIVE_INFINITY;
    return waiter;
  }

  /** Submits the waiting requests now that a leader is known. */
  leaderKnown(): void {
    this.#hasUnsent = false;
    this.#repeat(this.waiting.select((delivery) => delivery === "unsent"));
  }

  /**
   * Handles a new connection to the leader. The driver must send proposals in order and pass unsent ones to
   * `returned`.
   */
  onLeaderReconnected(): void {
    if (this.#hasUnsent) this.leaderKnown();
    const before = this.#coveredBySentinel();
    if (before.length > 0) this.#submitSentinel(before);
  }

  /** Retries the proposals of older terms, after the first entry of `term` was applied. */
  termBegan(term: number): void {
    this.#forgetInFlight();
    this.#repeat(
      this.waiting.select(
        (delivery, sentIn) => delivery === "unsent" || (isInFlight(delivery) && sentIn < term),
      ),
    );
  }

  /** Requeues proposals that the driver did not send. */
  returned(data: readonly Uint8Array[]): void {
    for (const bytes of data) {
      const suffix = this.#suffixOf(bytes);
      if (suffix >= 0) this.#requeue(suffix);
    }
  }

  /**
   * Records that a proposal was sent out of order. Only a term change, not a sentinel, can prove that it was
   * lost.
   */
  sentOutOfOrder(data: Uint8Array): void {
    const suffix = this.#suffixOf(data);
    if (suffix < 0) return;
    if (suffix === this.#sentinel?.suffix) this.#sentinel = null;
    this.#sentinel?.before.delete(suffix);
    this.waiting.setDelivery(suffix, "out-of-order", this.#deps.term());
  }

  /**
   * Handles a snapshot that replaces entries up to `term`. It may contain earlier proposals, so their outcome
   * is unknown and they are never retried. Unsent requests are still submitted.
   */
  replacedThrough(term: number): void {
    this.#forgetInFlight();
    for (const { id } of this.waiting.select((delivery, sentIn) => isInFlight(delivery) && sentIn <= term))
      this.waiting.setDelivery(id, "unknown");
  }

  /** Expires timed-out requests and resubmits returned ones. Must be called several times per second. */
  sweep(): void {
    const { now, timeoutMs, timeoutCause } = this.#deps;
    this.#wasPaused = this.#isSweepOverdue();
    for (const { id, heldMs } of this.#window.renew(this.#sweptMs, now())) this.waiting.restart(id, heldMs);
    this.#sweptMs = now();
    for (const { id } of this.#window.expire(now() - timeoutMs * HELD_TIMEOUT_RATIO))
      this.waiting.reject(id, overloadedError);
    if (this.#deps.hasLostLeader?.() === true) this.#failOver();
    this.waiting.expire(now() - timeoutMs, (waiter) => {
      // A member's attempts to publish itself time out during a long catch-up, without affecting clients.
      if (!isV2Request(waiter.value) || !isClusterMetadata(waiter.value.path)) this.failedCount++;
      return raftError(timeoutCause(waiter.startMs));
    });
    this.#window.releaseIf((id) => !this.waiting.has(id));
    this.#drainLater();
    // Deferred, so that input received during a process pause is read first.
    if (this.#hasUnsent) this.#deps.defer(() => this.leaderKnown());
    const waitingSinceMs = this.#abandoned.size > 0 ? Number.NEGATIVE_INFINITY : this.#stalledSinceMs;
    if (now() - Math.max(waitingSinceMs, this.#probedMs) < PROBE_AFTER_MS) return;
    this.#probedMs = now();
    this.#submitSentinel(this.#coveredBySentinel());
  }

  /** Rejects all pending and future requests. */
  stop(): void {
    this.#stopped = true;
    this.waiting.rejectAll(stoppedError);
  }

  /**
   * Converts a local time in nanoseconds to the peers' clocks, if they are ahead.
   *
   * A resumed VM can lag by hours. Without this, keys with a shorter TTL would expire on arrival at every
   * renewal.
   */
  adjustForClockSkew(instant: bigint): bigint {
    const behindMs = this.#deps.clockBehindMs?.() ?? 0;
    if (behindMs <= CLOCKS_DIFFER_MS) return instant;
    return BigInt.asIntN(64, instant + BigInt(Math.round(behindMs)) * NANOS_PER_MS);
  }

  #failOver(): void {
    this.waiting.failOver(
      this.#deps.now() - FAILOVER_AFTER_MS,
      ({ method }) => method === "QGET",
      () => {
        this.failedCount++;
        return failoverError();
      },
    );
  }

  #abandon(suffix: number, delivery: Delivery): void {
    if (delivery === "new" || delivery === "unsent") this.#release(suffix);
    else if (this.#deps.admission?.gate().isReserved(suffix) === true) this.#abandoned.add(suffix);
  }

  #release(suffix: number): void {
    this.#deps.admission?.gate().release(suffix);
    if (this.#abandoned.size > 0) this.#abandoned.delete(suffix);
  }

  /** Returns -1 for another member's request. */
  #suffixOf(data: Uint8Array): number {
    const halves = new Uint32Array(2);
    return peekRequestId(data, halves) ? this.#deps.ids.ownSuffix(halves[0] ?? 0, halves[1] ?? 0) : -1;
  }

  /** Proposes a no-op entry. Any request in `before` that still waits when it is applied has been lost. */
  #submitSentinel(before: readonly number[]): void {
    if (this.#stopped) return;
    const { ids } = this.#deps;
    const suffix = ids.nextSuffix();
    // A SYNC at time 0 expires nothing, on etcd members too.
    const request = newRequest("SYNC", "");
    request.idHigh = ids.high(suffix);
    request.idLow = suffix % TWO_32;
    if (this.#deps.submit(encodeRequest(request)) === "ok")
      this.#sentinel = { suffix, before: new Set(before), abandoned: [...this.#abandoned] };
  }

  /** Retries in the next iteration, because proposing from within the apply loop is not allowed. */
  #sentinelApplied(sentinel: Sentinel): void {
    for (const suffix of sentinel.abandoned) this.#release(suffix);
    this.#deps.defer(() => {
      if (this.#sentinel !== sentinel) return; // a later sentinel covers the same proposals
      this.#sentinel = null;
      const known = this.waiting.select((delivery) => delivery === "unsent" || isInFlight(delivery));
      this.#repeat(known.filter(({ id }) => sentinel.before.has(id)));
    });
  }

  #share(group: "waiting" | "failover", suffix: number, request: Proposal): void {
    this.#sharedSuffixes[group] = suffix;
    this.#deps.defer(() => {
      this.#sharedSuffixes[group] = -1;
      if (this.waiting.has(suffix)) this.#submit(suffix, request, null);
    });
  }

  /** Returns the IDs of the proposals that would reach the leader before a sentinel that is sent now. */
  #coveredBySentinel(): number[] {
    const term = this.#deps.term();
    return this.waiting
      .select((delivery, sentIn) => delivery === "in-order" && sentIn === term)
      .map(({ id }) => id);
  }

  /** Resubmits lost proposals. Pending socket input must have been read, so that disconnects are known. */
  #repeat(lost: readonly Sent<Proposal>[]): void {
    let isTaken = true; // after one rejection, the rest would be rejected too
    for (const { id, value, caller } of lost) {
      if (caller !== null && isCancelled(caller)) {
        this.waiting.reject(id, cancelledError);
        continue;
      }
      if (value.method !== "QGET") this.waiting.markRetried(id);
      isTaken = isTaken && this.#offer(id, encode(value)) === "ok";
      if (!isTaken) this.#requeue(id);
    }
  }

  #isSweepOverdue(): boolean {
    return this.#deps.now() - this.#sweptMs > PAUSE_THRESHOLD_MS;
  }

  /**
   * Submits a write that arrived during a process pause, unless its client has disconnected and may have
   * retried elsewhere. The disconnect is read one iteration after the request.
   */
  #submitIfWanted(suffix: number, request: Proposal, caller: RequestContext): void {
    const { defer } = this.#deps;
    defer(() =>
      defer(() => {
        if (!this.waiting.has(suffix)) return;
        if (isCancelled(caller)) this.waiting.reject(suffix, cancelledError);
        else this.#submit(suffix, request, caller);
      }),
    );
  }

  /** Submits a request, or holds it if the window is full. The member's own requests never wait. */
  #submit(id: number, request: Proposal, caller: RequestContext | null): void {
    const data = encode(request);
    const sizeBytes = data.length;
    if (
      caller === null ||
      sizeBytes < WINDOWED_BYTES ||
      this.#window.tryEnter(id, sizeBytes, this.#deps.now())
    )
      return this.#send(id, data);
    this.#window.hold({
      id,
      sizeBytes,
      client: clientIdentity(caller),
      // An HTTP/2 client starts a whole burst at once, and has its own deadlines. Other entries contain expiry times.
      isPatient: request.method === "V3" && "isFlowControlled" in caller,
      heldMs: this.#deps.now(),
      data,
      caller,
    });
    this.#drainLater();
  }

  /** Submits the held proposals that fit, outside of the apply loop and after disconnects have been read. */
  #drainLater(): void {
    if (!this.#window.hasQueue || this.#isDrainDue) return;
    this.#isDrainDue = true;
    this.#deps.defer(() => {
      this.#isDrainDue = false;
      const nowMs = this.#deps.now();
      for (let held = this.#window.next(nowMs); held !== null; held = this.#window.next(nowMs)) {
        const { id, data, heldMs, isPatient, caller } = held;
        if ((isPatient || nowMs - heldMs > PAUSE_THRESHOLD_MS) && isCancelled(caller))
          this.waiting.reject(id, cancelledError);
        if (this.waiting.has(id)) this.#send(id, data);
        if (!this.waiting.has(id)) this.#window.release(id);
      }
    });
  }

  /** Frees the window when earlier proposals may be lost, because they would block it until they time out. */
  #forgetInFlight(): void {
    this.#window.releaseIf(() => true);
    this.#drainLater();
  }

  #send(suffix: number, data: Uint8Array): void {
    const outcome = this.#offer(suffix, data);
    if (outcome === "dropped") this.#requeue(suffix);
    else if (outcome !== "ok")
      this.waiting.reject(suffix, outcome === "busy" ? overloadedError : stoppedError);
  }

  #offer(suffix: number, data: Uint8Array): SubmitOutcome {
    this.#sentinel?.before.delete(suffix); // it is now sent after the sentinel
    const outcome = this.#deps.submit(data);
    if (outcome !== "ok") return outcome;
    this.waiting.setDelivery(suffix, "in-order", this.#deps.term());
    if (this.#stalledSinceMs === Number.POSITIVE_INFINITY) this.#stalledSinceMs = this.#deps.now();
    return outcome;
  }

  #requeue(suffix: number): void {
    this.#sentinel?.before.delete(suffix);
    this.waiting.setDelivery(suffix, "unsent");
    this.#hasUnsent = true;
  }
}

/**
 * A quorum read never waits for the window, so a long one is replicated as a short one. Only its own member returns the
 * result, from the request that it has kept.
 */
function encode(request: Proposal): Uint8Array {
  const data = encodeEntry(request);
  if (request.method !== "QGET" || data.length < WINDOWED_BYTES) return data;
  return encodeRequest({ ...newRequest("QGET", "/0/version"), idHigh: request.idHigh, idLow: request.idLow });
}

function isInFlight(delivery: Delivery): boolean {
  return delivery === "in-order" || delivery === "out-of-order";
}

function overloadedError(): EtcdError {
  return rejection("overloaded", "etcdserver: too many requests are waiting");
}

function raftError(cause: string): EtcdError {
  return new EtcdError(ErrorCode.RaftInternal, cause, 0);
}

function stoppedError(): EtcdError {
  return raftError(STOPPED);
}
