// Derives the memory budget from the limits of the process, and divides it between its consumers.
//
//   budget:   | keys 80 % | event history 20 % |   estimated by @kv/store, wherever V8 puts the strings
//   raft log: | as much again |                    entry payloads, outside the heap
//   readers:  | 30 % of the clustered budget |     what responses buffer or keep alive
//
// The rest of the memory is for the runtime, connections, requests in flight, garbage, and snapshots from the leader.
// A new long-lived consumer takes its fraction from `allocate`, and evicts to stay within it.

import { LEASE_BYTES, LEASE_LIMITS } from "@kv/store";
import { MANY_LEASES_LEVEL } from "@kv/store/internal";
import type { ProcessLimits } from "./process-limits.ts";

const MIB = 1024 * 1024;

/** The smallest limits for which the budget prevents OOM. */
export const MIN_LIMITS: ProcessLimits = { heapBytes: 64 * MIB, residentBytes: 256_000_000 };

/** The heap of an idle member: 13 MiB on Node.js 26. */
const BASE_HEAP_BYTES = 16 * MIB;

/** The resident memory of an idle member (80 MiB on Node.js 26), plus the buffers of one 10 MiB request. */
const BASE_RESIDENT_BYTES = 144 * MIB;

/** These keep a member usable below `MIN_LIMITS`. */
const MIN_BUDGET_BYTES = 4 * MIB;
const MIN_CONNECTIONS_BYTES = 32 * MIB;

/** Whether a member is alone or has peers. */
export type BudgetMode = "single" | "clustered";

/** The fractions of the remaining heap and resident memory that the budget gets. */
const RATIOS: Readonly<Record<BudgetMode, { readonly heap: number; readonly resident: number }>> = {
  // V8 aborts if GC frees too little above 80 % of the heap. Resident memory also holds the raft log and garbage.
  single: { heap: 0.7, resident: 1 / 3 },
  // A follower that receives a snapshot holds the old store, the new store, and the snapshot in chunks and joined.
  clustered: { heap: 0.42, resident: 1 / 4 },
};

/**
 * What the store and the stale data of a snapshot leave free for garbage, within these fractions of the remaining heap.
 * At `minRatio`, a full member may retain as much as the raft log lets it write during a snapshot.
 */
const SNAPSHOT_HEADROOM = { bytes: 48 * MIB, minRatio: 0.125, maxRatio: 0.25 };

const KEYS_RATIO = 0.8;
const HISTORY_RATIO = 0.2;
const READERS_RATIO = 0.3;

/** The fraction of the keys' budget that leases may take. */
const LEASES_RATIO = 0.25;

/** The fraction of the heap that the store leaves which gRPC connections may take. */
const CONNECTIONS_HEAP_RATIO = 0.5;

/**
 * What connections leave to the store. A full store whose large values are rewritten takes `fullRatio` times its budget.
 * A small member always keeps that much. A large one keeps room to grow, so that an unused budget costs no connections.
 */
const STORE_RESERVE = { fullRatio: 2.4, minBytes: 300 * MIB, growthRatio: 2 };

/** Bytes for each consumer of the budget. */
export interface MemoryAreas {
  /** Keys, values and directories. Writes are rejected at this limit. */
  readonly keysBytes: number;
  /** The event history of watches. The oldest events are evicted at this limit. */
  readonly historyBytes: number;
  /** Raft log entries in memory. Snapshots keep them below this limit. */
  readonly raftLogBytes: number;
}

/** Returns the budget of a member that is alone, or that has peers. */
export function budgetBytes(limits: ProcessLimits, mode: BudgetMode): number {
  const heapBytes = (limits.heapBytes - BASE_HEAP_BYTES) * RATIOS[mode].heap;
  const residentBytes = (limits.residentBytes - BASE_RESIDENT_BYTES) * RATIOS[mode].resident;
  return Math.floor(Math.max(MIN_BUDGET_BYTES, Math.min(heapBytes, residentBytes)));
}

/** Returns limits in MiB with which keys of this size fit into the budget, and can grow by a quarter. */
export function limitsFor(keysBytes: number, mode: BudgetMode): { heapMiB: number; memoryMiB: number } {
  const sizeBytes = (1.25 * keysBytes) / KEYS_RATIO;
  const heapBytes = Math.max(MIN_LIMITS.heapBytes, BASE_HEAP_BYTES + sizeBytes / RATIOS[mode].heap);
  const residentBytes = Math.max(
    MIN_LIMITS.residentBytes,
    BASE_RESIDENT_BYTES + sizeBytes / RATIOS[mode].resident,
  );
  return { heapMiB: Math.ceil(heapBytes / MIB), memoryMiB: Math.ceil(residentBytes / MIB) };
}

/** Divides a budget between its consumers. */
export function allocate(sizeBytes: number): MemoryAreas {
  return {
    keysBytes: Math.floor(sizeBytes * KEYS_RATIO),
    historyBytes: Math.floor(sizeBytes * HISTORY_RATIO),
    raftLogBytes: sizeBytes,
  };
}

/** Returns the most leases that a member grants, given the budget for keys. */
export function leaseLimit(keysBytes: number, featureLevel: number): number {
  const count = featureLevel < MANY_LEASES_LEVEL ? 0 : Math.floor((keysBytes * LEASES_RATIO) / LEASE_BYTES);
  return Math.max(LEASE_LIMITS.count, count);
}

/** Returns the budget for keys that data needs at feature level 3. `usedBytes` includes its leases. */
export function keysBytesFor(usedBytes: number, leaseCount: number): number {
  return Math.max(usedBytes, leaseCount < LEASE_LIMITS.count ? 0 : (leaseCount * LEASE_BYTES) / LEASES_RATIO);
}

/** Returns how much stale data a snapshot may keep alive while the keys and the history take `usedBytes`. */
export function retainedLimitBytes(limits: ProcessLimits, usedBytes: number): number {
  const heapBytes = Math.max(MIN_BUDGET_BYTES, limits.heapBytes - BASE_HEAP_BYTES);
  const { bytes, minRatio, maxRatio } = SNAPSHOT_HEADROOM;
  const headroomBytes = Math.min(Math.max(bytes, heapBytes * minRatio), heapBytes * maxRatio);
  // A store above its budget counts as full, so that its writes do not wait for every snapshot.
  return heapBytes - headroomBytes - Math.min(usedBytes, heapBytes * RATIOS.single.heap);
}

/** Returns the limit of `ReaderBudget`. Readers are local, so the budgets of peers do not affect it. */
export function readerLimitBytes(limits: ProcessLimits): number {
  return Math.floor(Math.max(MIN_BUDGET_BYTES, budgetBytes(limits, "clustered") * READERS_RATIO));
}

/**
 * Returns the resident memory for client connections. `usedBytes` is the sum of the `MemoryAreas` in use, or null for
 * a process without a store.
 */
export function connectionLimitBytes(limits: ProcessLimits, usedBytes: number | null): number {
  const fullBytes = budgetBytes(limits, "single") * STORE_RESERVE.fullRatio;
  const grownBytes =
    usedBytes === null ? 0 : Math.max(STORE_RESERVE.minBytes, usedBytes * STORE_RESERVE.growthRatio);
  const freeBytes = limits.residentBytes - BASE_RESIDENT_BYTES - Math.min(fullBytes, grownBytes);
  return Math.floor(Math.max(MIN_CONNECTIONS_BYTES, freeBytes));
}

/** Returns the heap for gRPC connections, while the keys and the history take `usedBytes`. */
export function connectionHeapBytes(limits: ProcessLimits, usedBytes: number): number {
  const freeBytes = limits.heapBytes - BASE_HEAP_BYTES - usedBytes;
  return Math.floor(Math.max(MIN_BUDGET_BYTES, freeBytes * CONNECTIONS_HEAP_RATIO));
}

/** Returns the size of WAL segments. A restart reads whole segments into memory, so they must fit the budget too. */
export function walSegmentBytes(limits: ProcessLimits, defaultBytes: number): number {
  return Math.min(defaultBytes, Math.max(MIN_BUDGET_BYTES, Math.floor(limits.residentBytes / 32)));
}
