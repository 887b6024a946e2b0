// Bounds the bytes of this member's proposals that are being replicated, and queues the rest fairly.
//
// The raft log is first in, first out, so a lease renewal waits for every byte that was proposed before it. The window
// holds about as much as the cluster has recently committed in `TARGET_DELAY_MS`. It is therefore no rate limit: one
// client alone still fills the link.
//
// Waiting proposals leave in the order of fair queueing, which gives each client the same bytes per second.

import { ChurnMap } from "@kv/http/internal/runtime";

/** Smaller proposals, such as renewals, never wait. The connection limit bounds their total. */
export const WINDOWED_BYTES = 512;

const TARGET_DELAY_MS = 500;

/** The initial and smallest window. One proposal may always be in flight, whatever its size. */
const MIN_WINDOW_BYTES = 1024 * 1024;

/** Limits the growth per round trip, because buffers make a short burst look faster than the link is. */
const MAX_GROWTH = 4;

/** After this long without a commit, the measured throughput is outdated. */
const IDLE_MS = 1_000;

interface InFlight {
  readonly sizeBytes: number;
  readonly sentMs: number;
  /** The value of `#appliedBytes` at `sentMs`. */
  readonly appliedBefore: number;
}

/** A proposal that waits for capacity. */
export interface Held {
  readonly id: number;
  readonly sizeBytes: number;
  readonly client: string;
  /** Whether its timeout restarts with each commit, so that it waits for as long as the queue moves. */
  readonly isPatient: boolean;
  heldMs: number;
}

/** `finish` is the virtual time at which the proposal would have been sent completely. */
interface Queued<H> {
  readonly held: H;
  readonly finish: number;
}

/** The window of one member. Times are monotonic milliseconds. */
export class ProposalWindow<H extends Held> {
  readonly #inFlight = new ChurnMap<number, InFlight>();
  /** Sorted by `finish`. */
  #queue: Queued<H>[] = [];
  /** The `finish` of each waiting client's last proposal. */
  readonly #lastFinish = new Map<string, number>();
  /**
   * The virtual time of fair queueing: the bytes that a continuously backlogged client would have sent by
   * now.
   */
  #virtualTime = 0;
  #inFlightBytes = 0;
  #appliedBytes = 0;
  #windowBytes = MIN_WINDOW_BYTES;
  #measuredMs = 0;

  get hasQueue(): boolean {
    return this.#queue.length > 0;
  }

  /** Counts a proposal as in flight, unless it must `hold` because others wait or the window is full. */
  tryEnter(id: number, sizeBytes: number, nowMs: number): boolean {
    return !this.hasQueue && this.#enter(id, sizeBytes, nowMs);
  }

  /** Queues a proposal until `next` returns it. */
  hold(held: H): void {
    const finish = (this.#lastFinish.get(held.client) ?? this.#virtualTime) + held.sizeBytes;
    this.#lastFinish.set(held.client, finish);
    const position = this.#queue.findLastIndex((other) => other.finish <= finish) + 1;
    this.#queue.splice(position, 0, { held, finish });
  }

  /** Dequeues the next proposal and counts it as in flight. Returns null if it does not fit yet. */
  next(nowMs: number): H | null {
    const [first] = this.#queue;
    if (first === undefined || !this.#enter(first.held.id, first.held.sizeBytes, nowMs)) return null;
    this.#queue.shift();
    this.#virtualTime += first.held.sizeBytes / this.#lastFinish.size;
    if (this.#lastFinish.get(first.held.client) === first.finish) this.#lastFinish.delete(first.held.client);
    return first.held;
  }

  /** Releases an applied proposal, and resizes the window by what was committed while it was in flight. */
  applied(id: number, nowMs: number): void {
    const sent = this.release(id);
    if (sent === undefined) return;
    this.#appliedBytes += sent.sizeBytes;
    const growth = Math.min(MAX_GROWTH, TARGET_DELAY_MS / (nowMs - sent.sentMs));
    this.#windowBytes = Math.max(MIN_WINDOW_BYTES, (this.#appliedBytes - sent.appliedBefore) * growth);
    this.#measuredMs = nowMs;
  }

  /** Releases a proposal that has failed. */
  release(id: number): InFlight | undefined {
    const sent = this.#inFlightBytes === 0 ? undefined : this.#inFlight.get(id);
    if (sent === undefined) return undefined;
    this.#inFlight.delete(id);
    this.#inFlightBytes -= sent.sizeBytes;
    return sent;
  }

  /** Releases the proposals in flight that match. */
  releaseIf(matches: (id: number) => boolean): void {
    for (const [id] of this.#inFlight) if (matches(id)) this.release(id);
  }

  /** If a proposal has been applied at or after `sinceMs`, restarts the wait of the patient ones and returns them. */
  renew(sinceMs: number, nowMs: number): H[] {
    if (this.#measuredMs < sinceMs) return [];
    const renewed = this.#queue.map(({ held }) => held).filter(({ isPatient }) => isPatient);
    for (const held of renewed) held.heldMs = nowMs;
    return renewed;
  }

  /** Removes and returns the proposals that have waited since `heldMs` or longer. */
  expire(heldMs: number): H[] {
    const expired = this.#queue.filter(({ held }) => held.heldMs <= heldMs).map(({ held }) => held);
    if (expired.length === 0) return expired;
    // The others are queued again, so that a client is not charged for bytes that it never sent.
    const rest = this.#queue.filter(({ held }) => held.heldMs > heldMs);
    this.#queue = [];
    this.#lastFinish.clear();
    for (const { held } of rest) this.hold(held);
    return expired;
  }

  #enter(id: number, sizeBytes: number, nowMs: number): boolean {
    if (nowMs - this.#measuredMs > IDLE_MS) this.#windowBytes = MIN_WINDOW_BYTES;
    if (this.#inFlightBytes > 0 && this.#inFlightBytes + sizeBytes > this.#windowBytes) return false;
    this.#inFlight.set(id, { sizeBytes, sentMs: nowMs, appliedBefore: this.#appliedBytes });
    this.#inFlightBytes += sizeBytes;
    return true;
  }
}
