// Admission control for writes: rejects a write that would not fit into the memory of every member.
//
// Only the member that receives a write decides, before it proposes the write. Committed entries are always applied,
// so the budget never makes replicas diverge. Each member enforces the smallest budget in the cluster, which protects
// followers with less memory and gives all members the same history limit.
//
// Hot path: `admit`, one call per write.

import type { Store } from "@kv/store";
import type { Logger } from "../runtime/logger.ts";
import { kindOf, type Proposal } from "../entries/kinds.ts";
import { allocate, budgetBytes, MIN_LIMITS, type MemoryAreas } from "./allocation.ts";
import type { ProcessLimits } from "./process-limits.ts";
import { valueBytes, writeBytes } from "../entries/write-cost.ts";

/** Smaller writes are not tracked while they are in flight. The connection limit bounds their total. */
const TRACKED_BYTES = 4_096;

/** Copies of a write in flight on one member, in addition to the stored value: the raft entry and the WAL buffer. */
const IN_FLIGHT_COPIES = 2;

/** The fraction of the keys' limit that overwrites in flight may use while the keys are at their limit. */
const OVERWRITE_RATIO = 0.5;

/** The fraction of the history's limit for events. The store adds a quarter for the paths of removed directories. */
const EVENTS_RATIO = 0.8;

/** How long a rejected write that still does not fit marks the budget as full. */
const RECENT_REJECTION_MS = 60_000;

const REJECTION_LOG_INTERVAL_MS = 60_000;

/** The memory budget and its use. */
export interface MemoryMetrics {
  /** Derived from the smallest budget among this member and its peers. */
  readonly limit: MemoryAreas;
  /** Estimated from the stored data; garbage does not count. */
  readonly used: MemoryAreas;
  /** Writes rejected since the start because they did not fit. */
  readonly rejectedWrites: number;
  /** Whether the keys leave no headroom for a small write, or for a write that was rejected in the last minute. */
  readonly isFull?: boolean;
}

export interface MemoryBudgetDeps {
  readonly limits: ProcessLimits;
  readonly store: Store;
  readonly logger: Logger;
  /** Monotonic milliseconds. */
  readonly now: () => number;
}

/** The memory budget of one member. */
export class MemoryBudget {
  /** The budget that this member reports to its peers. */
  readonly advertisedBytes: number;
  readonly #deps: MemoryBudgetDeps;
  #budgetBytes = 0;
  #limit: MemoryAreas = allocate(0);
  /** Every member may admit writes into the same headroom, so each byte in flight counts this many times. */
  #inFlightWeight = 1;
  #inFlightBytes = 0;
  #rejectedWrites = 0;
  #lastRejection = { costBytes: 0, atMs: 0 };
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  /** `peerBudgets` is as for `setPeers`. */
  constructor(deps: MemoryBudgetDeps, peerBudgets: readonly (number | null)[]) {
    const { limits, logger } = deps;
    this.#deps = deps;
    this.advertisedBytes = budgetBytes(limits, "clustered");
    this.setPeers(peerBudgets);
    if (limits.heapBytes < MIN_LIMITS.heapBytes || limits.residentBytes < MIN_LIMITS.residentBytes) {
      logger.warn("memory limit is too low to prevent OOM", {
        code: "memory-limit-too-low",
        heapLimitBytes: limits.heapBytes,
        residentLimitBytes: limits.residentBytes,
        minHeapLimitBytes: MIN_LIMITS.heapBytes,
        minResidentLimitBytes: MIN_LIMITS.residentBytes,
      });
    }
  }

  /** The limits in force. */
  get limit(): MemoryAreas {
    return this.#limit;
  }

  /** Recomputes the limits from the budgets of all other members; null stands for a budget that is not known. */
  setPeers(peerBudgets: readonly (number | null)[]): void {
    const { limits, store, logger } = this.#deps;
    const ownBytes = peerBudgets.length === 0 ? budgetBytes(limits, "single") : this.advertisedBytes;
    const sizeBytes = peerBudgets.reduce<number>((min, peer) => Math.min(min, peer ?? min), ownBytes);
    this.#inFlightWeight = IN_FLIGHT_COPIES + 1 + peerBudgets.length;
    if (sizeBytes === this.#budgetBytes) return;
    this.#budgetBytes = sizeBytes;
    this.#limit = allocate(sizeBytes);
    store.limitHistory(this.#limit.historyBytes * EVENTS_RATIO);
    logger.info("memory budget", {
      ...this.#limit,
      limitedBy: sizeBytes < ownBytes ? "peer" : "self",
      heapLimitBytes: limits.heapBytes,
      residentLimitBytes: limits.residentBytes,
    });
  }

  /**
   * Decides whether a request that adds data may be proposed.
   *
   * @returns null if the write is rejected. Otherwise the bytes that were reserved for it, often 0, which the caller
   * must `release` when the write has been applied or has failed.
   */
  admit(request: Proposal): number | null {
    const costBytes = kindOf(request).costBytes(request);
    if (costBytes > this.#headroomBytes() && !this.#fitsAfterAll(request, costBytes)) {
      this.#countRejection(costBytes);
      return null;
    }
    if (costBytes < TRACKED_BYTES) return 0;
    this.#inFlightBytes += costBytes;
    return costBytes;
  }

  /** Whether a write that `admit` rejected would fit without the writes in flight, so that a retry can succeed. */
  fitsWhenIdle(request: Proposal): boolean {
    return this.#inFlightBytes > 0 && this.#fitsAfterAll(request, kindOf(request).costBytes(request), 0);
  }

  /** Releases a reservation of `admit`. */
  release(reservedBytes: number): void {
    this.#inFlightBytes -= reservedBytes;
  }

  /** Returns the current metrics. The caller measures the raft log. */
  metrics(raftLogBytes: number): MemoryMetrics {
    const { treeBytes, historyBytes } = this.#deps.store;
    const used = { keysBytes: treeBytes, historyBytes, raftLogBytes };
    const { costBytes, atMs } = this.#lastRejection;
    const wantedBytes = this.#deps.now() - atMs < RECENT_REJECTION_MS ? costBytes : 0;
    const isFull = treeBytes + Math.max(wantedBytes, TRACKED_BYTES) > this.#limit.keysBytes;
    return { limit: this.#limit, used, rejectedWrites: this.#rejectedWrites, isFull };
  }

  #headroomBytes(inFlightBytes: number = this.#inFlightBytes): number {
    return this.#limit.keysBytes - this.#deps.store.treeBytes - inFlightBytes * this.#inFlightWeight;
  }

  /**
   * Checks a write exactly, after the estimate has failed. An overwrite that does not grow its value is admitted even
   * above the limit: locks and service registrations are renewed that way, and would otherwise expire.
   */
  #fitsAfterAll(request: Proposal, costBytes: number, inFlightBytes: number = this.#inFlightBytes): boolean {
    this.#deps.store.reclaim();
    let [growthBytes, newBytes] = [costBytes, 0];
    for (const write of kindOf(request).overwrites(request)) {
      const existing = this.#deps.store.peekNode(write.path);
      if (existing === null) continue;
      const sizeBytes = valueBytes(write.val);
      newBytes += sizeBytes;
      // An overwrite that shrinks frees nothing for the other writes, because the value may change meanwhile.
      growthBytes += Math.max(0, sizeBytes - valueBytes(existing.value)) - writeBytes(write);
    }
    if (growthBytes > Math.max(0, this.#headroomBytes(inFlightBytes))) return false;
    return (
      newBytes < TRACKED_BYTES ||
      inFlightBytes * this.#inFlightWeight <= this.#limit.keysBytes * OVERWRITE_RATIO
    );
  }

  #countRejection(costBytes: number): void {
    const { logger, now, store } = this.#deps;
    this.#rejectedWrites++;
    this.#lastRejection = { costBytes, atMs: now() };
    if (now() - this.#loggedAtMs < REJECTION_LOG_INTERVAL_MS) return;
    this.#loggedAtMs = now();
    logger.error("memory budget exceeded, rejecting writes", {
      code: "memory-budget-exceeded",
      usedBytes: store.treeBytes,
      inFlightBytes: this.#inFlightBytes,
      writeBytes: costBytes,
      limitBytes: this.#limit.keysBytes,
    });
  }
}
