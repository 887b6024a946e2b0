// The memory budget of a member, which admission-gate.ts enforces as the quota of the whole store.
//
// Each member enforces the smallest budget among itself and the voters, which protects followers with less memory and
// gives all voters the same history limit. A learner that cannot hold the keys stops instead (member-memory.ts).

import type { Logger } from "@kv/http";
import {
  allocate,
  budgetBytes,
  MIN_LIMITS,
  retainedLimitBytes,
  type ProcessLimits,
} from "@kv/http/internal/memory";
import type { Store } from "@kv/store";
import { FILE_BYTES } from "@kv/store/internal";
import type { Member } from "../api/server-api.ts";
import { leaseLimit } from "./lease-limit.ts";
import type { Quota } from "./quota-table.ts";

/** The budget counts as full if a write of this size does not fit. */
const SMALL_WRITE_BYTES = 4_096;

/**
 * The fraction of `historyBytes` that the store gets as its limit. The change log may exceed that by a quarter, which
 * fills the rest.
 */
const EVENTS_RATIO = 0.8;

/** The event history keeps this fraction of its area, however large the session table is. */
const HISTORY_MIN_RATIO = 0.25;

/** The table is charged in steps of this size, so that the history's limit rarely changes. */
const SESSIONS_STEP_BYTES = 256 * 1024;

/** How long a rejected write that still does not fit marks the budget as full. */
const RECENT_REJECTION_MS = 60_000;

const REJECTION_LOG_INTERVAL_MS = 60_000;

/** Bytes for each consumer of the budget. */
export interface MemoryAreas {
  /** Keys, values and directories. Writes are rejected at this limit. */
  readonly keysBytes: number;
  /** The event history of watches, and the outcomes of writes with an ID. The oldest events are evicted at this limit. */
  readonly historyBytes: number;
  /** Raft log entries in memory. Snapshots keep them below this limit. */
  readonly raftLogBytes: number;
}

/** The budget for keys and leases, as a quota whose path is above all keys. */
type StoreQuota = { readonly kind: "memory" } & Pick<Quota, "path" | "limit" | "reserved" | "worstCase">;

/** Anything that the admission gate enforces. */
export type Limit = Quota | StoreQuota;

/** The memory budget and its use. */
export interface MemoryMetrics {
  /** Derived from the smallest budget among this member and the voters. */
  readonly limit: MemoryAreas;
  /** Estimated from the stored data; garbage does not count. */
  readonly used: MemoryAreas;
  /** Writes rejected since the start because they did not fit. */
  readonly rejectedWrites: number;
  /** Whether the keys leave no headroom for a small write, or for a write that was rejected in the last minute. */
  readonly isFull?: boolean;
  /** @internal The IDs of the members that set the limit, if others have more memory. */
  readonly limitedBy?: readonly string[];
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
  readonly quota: StoreQuota = { kind: "memory", path: "", limit: 0, reserved: 0, worstCase: 0 };
  /** The number of members that admit writes into the same headroom. */
  memberCount = 1;
  /** The members that set the limit. It is empty if all have about the same budget. */
  limitedBy: readonly Member[] = [];
  readonly #deps: MemoryBudgetDeps;
  #budgetBytes = 0;
  #limit: MemoryAreas = allocate(0);
  #eventsLimitBytes = 0;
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

  /** The most leases that this member grants. */
  get leaseLimit(): number {
    return leaseLimit(this.#limit.keysBytes, this.#deps.store.featureLevel);
  }

  /** The smallest budget that a voter or this member advertises. */
  get sharedBytes(): number {
    return Math.min(this.advertisedBytes, this.#budgetBytes);
  }

  /** The stale data that a snapshot in progress may keep alive, given the current size of the store. */
  get retainedLimitBytes(): number {
    const { limits, store } = this.#deps;
    return retainedLimitBytes(limits, store.treeBytes + store.historyBytes + store.sessions.sizeBytes);
  }

  /** Recomputes the limits from the budgets of the other voters; null stands for a budget that is not known. */
  setPeers(peerBudgets: readonly (number | null)[], learnerCount: number = 0): void {
    const { limits, store, logger } = this.#deps;
    const ownBytes = peerBudgets.length === 0 ? budgetBytes(limits, "single") : this.advertisedBytes;
    const sizeBytes = peerBudgets.reduce<number>((min, peer) => Math.min(min, peer ?? min), ownBytes);
    this.memberCount = 1 + peerBudgets.length + learnerCount;
    if (sizeBytes === this.#budgetBytes) return;
    this.#budgetBytes = sizeBytes;
    this.#limit = allocate(sizeBytes);
    this.quota.limit = this.#limit.keysBytes;
    // Limit the keys that one transaction returns to the most that this member could store, so that any single read
    // fits.
    store.flat.resultKeysMax = allocate(budgetBytes(limits, "single")).keysBytes / FILE_BYTES;
    this.fitHistory();
    logger.info("memory budget", {
      ...this.#limit,
      limitedBy: sizeBytes < ownBytes ? "peer" : "self",
      heapLimitBytes: limits.heapBytes,
      residentLimitBytes: limits.residentBytes,
    });
  }

  /**
   * Gives the event history what the session table leaves of their common area. The table's limits are replicated, so it
   * cannot give way itself, and charging it to the keys would let it reject writes.
   */
  fitHistory(): void {
    const { store } = this.#deps;
    const { historyBytes } = this.#limit;
    const sessionsBytes = Math.floor(store.sessions.sizeBytes / SESSIONS_STEP_BYTES) * SESSIONS_STEP_BYTES;
    const limitBytes =
      Math.max(historyBytes - sessionsBytes, historyBytes * HISTORY_MIN_RATIO) * EVENTS_RATIO;
    if (limitBytes !== this.#eventsLimitBytes) store.limitHistory((this.#eventsLimitBytes = limitBytes));
  }

  /** Returns the current metrics. The caller measures the raft log. */
  metrics(raftLogBytes: number): MemoryMetrics {
    const { treeBytes, historyBytes, sessions } = this.#deps.store;
    const used = { keysBytes: treeBytes, historyBytes: historyBytes + sessions.sizeBytes, raftLogBytes };
    const { costBytes, atMs } = this.#lastRejection;
    const wantedBytes = this.#deps.now() - atMs < RECENT_REJECTION_MS ? costBytes : 0;
    const isFull = treeBytes + Math.max(wantedBytes, SMALL_WRITE_BYTES) > this.#limit.keysBytes;
    const limitedBy = this.limitedBy.map(({ id }) => id);
    return { limit: this.#limit, used, rejectedWrites: this.#rejectedWrites, isFull, limitedBy };
  }

  /** Counts and logs a write that did not fit. */
  countRejection(costBytes: number): void {
    const { logger, now, store } = this.#deps;
    this.#rejectedWrites++;
    this.#lastRejection = { costBytes, atMs: now() };
    if (now() - this.#loggedAtMs < REJECTION_LOG_INTERVAL_MS) return;
    this.#loggedAtMs = now();
    logger.error("memory budget exceeded, rejecting writes", {
      code: "memory-budget-exceeded",
      usedBytes: store.treeBytes,
      inFlightBytes: this.quota.reserved,
      writeBytes: costBytes,
      limitBytes: this.#limit.keysBytes,
      ...(this.limitedBy.length > 0 && { limitedBy: this.limitedBy.map(({ id }) => id).join(" ") }),
    });
  }
}
