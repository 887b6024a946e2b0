// Holds requests back after a start. At first the store is empty or stale, including its users and roles, so it
// would report existing keys as missing or skip authentication.
//
//   started ─► WAL replayed ─► own proposal applied, and with it all earlier commits ─► ready
//                    └─ no leader for a while ─► reads are served from local state; other requests keep waiting
//
// Every request checks `isReady`, so it is a plain field.

import { every, type Clock } from "../runtime/clock.ts";
import type { ReadinessLevel, Readiness } from "../api/server-api.ts";

const SWEEP_INTERVAL_MS = 100;

export interface StartReadinessDeps {
  readonly clock: Clock;
  /** The longest time that a request waits. */
  readonly timeoutMs: number;
  /** The time without a leader after which reads are served from local state. */
  readonly leaderlessTimeoutMs: number;
  readonly hasLeader: () => boolean;
  /** Whether this member has applied everything that it knows to be committed. */
  readonly hasOwnMembers: () => boolean;
  /** Whether its accounts are known to be current as well. */
  readonly hasOwnState: () => boolean;
  /** Whether local state must not be served for now, even if it has been before. */
  readonly isSuspended?: () => boolean;
}

/** `members` is for requests that read only the membership. */
type Need = ReadinessLevel | "members";

interface Waiting {
  readonly need: Need;
  readonly sinceMs: number;
  readonly settle: (rejection: string | null) => void;
}

/** Queues requests until the member has caught up. */
export class StartReadiness implements Readiness {
  isReady: boolean = false;
  readonly #deps: StartReadinessDeps;
  readonly #waiting = new Set<Waiting>();
  readonly #cancel: () => void;
  /** When the member started, or was last suspended. */
  #startMs: number;
  #lastLeaderMs: number;
  #mayListMembers = false;
  /** Invariant: it implies `#mayListMembers`. */
  #mayRead = false;
  #isStopped = false;

  constructor(deps: StartReadinessDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.now();
    this.#lastLeaderMs = this.#startMs;
    this.#cancel = every(deps.clock, SWEEP_INTERVAL_MS, () => this.#sweep());
  }

  /** Whether requests that need only local state are served. */
  get mayRead(): boolean {
    return this.#isMet("state");
  }

  /**
   * Returns the readiness of the peer port, which does not wait for an undecided account change. A joining member needs
   * the member list first, and that change may need its vote.
   */
  forPeers(): Readiness {
    const isReady = (): boolean => this.isReady;
    return {
      get isReady() {
        return isReady();
      },
      wait: (need, signal) => this.wait(need === "state" ? "members" : need, signal),
    };
  }

  wait(need: Need, signal: AbortSignal): Promise<string | null> {
    if (this.#isStopped) return Promise.resolve(STOPPED);
    if (this.#isMet(need)) return Promise.resolve(null);
    return new Promise((resolve) => {
      const waiting: Waiting = {
        need,
        sinceMs: this.#deps.clock.now(),
        settle: (rejection) => {
          this.#waiting.delete(waiting);
          signal.removeEventListener("abort", onAbort);
          resolve(rejection);
        },
      };
      const onAbort = (): void => waiting.settle(GONE);
      this.#waiting.add(waiting);
      if (signal.aborted) onAbort();
      else signal.addEventListener("abort", onAbort, { once: true });
    });
  }

  /** Call when an entry proposed after the start has been applied. */
  becomeReady(): void {
    if (this.isReady || this.#isStopped) return;
    this.isReady = true;
    this.#cancel();
    this.#releaseWaiting();
  }

  /** Rejects all waiting and future requests. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel();
    for (const waiting of this.#waiting) waiting.settle(STOPPED);
  }

  #sweep(): void {
    const { clock, timeoutMs } = this.#deps;
    const nowMs = clock.now();
    // A suspended member cannot have found a leader, so that time does not count.
    if (this.#deps.isSuspended?.() === true) this.#startMs = this.#lastLeaderMs = nowMs;
    if (this.#deps.hasLeader()) this.#lastLeaderMs = nowMs;
    if (!this.#mayRead && this.#mayServeLocally(nowMs) && this.#deps.hasOwnMembers()) {
      this.#mayListMembers = true;
      this.#mayRead = this.#deps.hasOwnState();
      this.#releaseWaiting();
    }
    for (const waiting of this.#waiting) {
      if (nowMs - waiting.sinceMs < timeoutMs) return; // the set is in arrival order
      waiting.settle(this.#reason());
    }
  }

  /** The overall timeout covers a leader that has no quorum. */
  #mayServeLocally(nowMs: number): boolean {
    const { leaderlessTimeoutMs, timeoutMs } = this.#deps;
    return nowMs - this.#lastLeaderMs >= leaderlessTimeoutMs || nowMs - this.#startMs >= timeoutMs;
  }

  #isMet(need: Need): boolean {
    if (this.isReady) return true;
    if (need === "log" || this.#deps.isSuspended?.() === true) return false;
    return need === "members" ? this.#mayListMembers : this.#mayRead;
  }

  #releaseWaiting(): void {
    for (const waiting of this.#waiting) if (this.#isMet(waiting.need)) waiting.settle(null);
  }

  #reason(): string {
    return this.#deps.hasLeader()
      ? "etcdserver: this member has started and is still catching up with its cluster"
      : "etcdserver: this member has started and has found no leader yet";
  }
}

const STOPPED = "etcdserver: server stopped";
const GONE = "the client is gone";
