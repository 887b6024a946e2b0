// The ledger of a member's memory. It derives the budget from the limits of the process, and has the size of every
// pool and cache. A new long-lived consumer takes its figure from this file, and gets a row in `ledgerOf`.
//
//   stored:     the keys get 80 % of the budget and the event history 20 %, as @kv/store estimates them; the raft log gets
//               a second budget of the same size
//   pools:      requests and responses get fractions of the budget of a member with peers; connections get the resident
//               memory that the store leaves
//   spare heap: the heap that the store leaves; each of several short-lived consumers may use it, regardless of the others
//   caches:     fixed sizes
//
// The runtime and the stored data can all be full indefinitely, so they fit into the memory. The other rows are
// overcommitted on purpose: each fills under another kind of load, and drains within seconds or drops its slowest
// clients. Strict shares would reject ordinary bursts while most of the memory is idle. See `OVERCOMMITMENT`.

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
 * The heap that stays free for garbage during a snapshot: `bytes`, clamped to these fractions of the heap above the
 * base. The store and the old values that the snapshot keeps alive may take the rest. If the headroom is at `minRatio`,
 * a full member with peers can overwrite a whole raft log's worth of values before its writes wait for the snapshot.
 */
const SNAPSHOT_HEADROOM = { bytes: 48 * MIB, minRatio: 0.125, maxRatio: 0.25 };

const KEYS_RATIO = 0.8;
const HISTORY_RATIO = 0.2;
const READERS_RATIO = 0.3;

/** The unsaved entries' share of the budget. Its maximum bounds the single write that follows a disk stall. */
const UNSAVED = { ratio: 1 / 8, maxBytes: 64 * MIB };

/** The fraction of the keys' budget that leases may take. */
export const LEASES_RATIO = 0.25;

/**
 * The hard limits of the memory that unread responses hold, in multiples of `readerLimitBytes`. Above `limit`, stalled
 * clients are disconnected without a grace period. A caller that holds at most `share` can use another `reserve` (see
 * `FairShare`).
 */
export const READERS_OVERLOAD = { limit: 2, reserve: 1, share: 0.5 } as const;

/** The copies of its body that a request holds, from socket chunks to the raft entry. */
const UPLOAD_COPIES = 5;

/** These fractions of the uploads' pool keep one caller's uploads from delaying other callers' small uploads. */
export const UPLOAD_FAIR_RATIOS = { reserve: 0.5, share: 0.25 } as const;

/**
 * The fraction of the spare heap (`retainedLimitBytes`) that each consumer may use. A snapshot may use all of it too.
 */
export const SPARE_HEAP_RATIOS = { decodedRequests: 1, writeResponses: 1, listings: 0.5 } as const;

/**
 * If decoded requests fill their limit, callers that hold at most `share` bytes can still use another `reserve` bytes.
 */
export const DECODED_REQUESTS: Omit<Pool, "limit"> = { reserve: 2 * MIB, share: MIB / 2 };

type Cache =
  | "v2Responses"
  | "v2EventLines"
  | "listingBodies"
  | "watchBatches"
  | "v3WatchBatches"
  | "accounts"
  | "auditRepeats";

/** The capacity of each cache, in bytes or UTF-16 units. Caches of a few thousand small entries count as runtime. */
export const CACHE_SIZES: Readonly<Record<Cache, number>> = {
  /** v2 listings have one such cache, and large v2 values another. */
  v2Responses: 16 * MIB,
  v2EventLines: 4 * MIB,
  listingBodies: 8 * MIB,
  watchBatches: 4 * MIB,
  v3WatchBatches: 8 * MIB,
  /** Decoded users have one such cache, and decoded roles another. */
  accounts: 8 * MIB,
  auditRepeats: MIB,
};

/**
 * The bounds that a test checks for `ledgerOf`, in multiples of the process's memory, with a heap limit of half that
 * memory. `lasting` bounds the runtime and the stored data, and `sum` bounds all rows.
 */
export const OVERCOMMITMENT = { lasting: 0.9, sum: 2.8 } as const;

/** The fraction of the heap that the store leaves which gRPC connections may take. */
const CONNECTIONS_HEAP_RATIO = 0.5;

/**
 * The resident memory that is withheld from connections for the store. A full store whose large values are rewritten
 * takes `fullRatio` times its budget, so that is the most. Less is withheld for a large budget that is mostly unused:
 * `growthRatio` times the usage, but at least `minBytes`.
 */
const STORE_RESERVE = { fullRatio: 2.4, minBytes: 300 * MIB, growthRatio: 2 };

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
export function allocate(
  sizeBytes: number,
): Readonly<Record<"keysBytes" | "historyBytes" | "raftLogBytes", number>> {
  return {
    keysBytes: Math.floor(sizeBytes * KEYS_RATIO),
    historyBytes: Math.floor(sizeBytes * HISTORY_RATIO),
    raftLogBytes: sizeBytes,
  };
}

/** Returns how much stale data a snapshot may keep alive while the keys and the history take `usedBytes`. */
export function retainedLimitBytes(limits: ProcessLimits, usedBytes: number): number {
  const heapBytes = Math.max(MIN_BUDGET_BYTES, limits.heapBytes - BASE_HEAP_BYTES);
  const { bytes, minRatio, maxRatio } = SNAPSHOT_HEADROOM;
  const headroomBytes = Math.min(Math.max(bytes, heapBytes * minRatio), heapBytes * maxRatio);
  // The usage is capped at the largest budget. A store above it would otherwise get a limit near 0, and its writes
  // would wait for every snapshot.
  return heapBytes - headroomBytes - Math.min(usedBytes, heapBytes * RATIOS.single.heap);
}

/** Returns the memory for entries that a member has applied, or may apply, before its disk has saved them. */
export function unsavedLimitBytes(limits: ProcessLimits): number {
  return Math.floor(Math.min(UNSAVED.maxBytes, budgetBytes(limits, "clustered") * UNSAVED.ratio));
}

/** Returns the limit of `ReaderBudget`. Readers are local, so the budgets of peers do not affect it. */
export function readerLimitBytes(limits: ProcessLimits): number {
  return Math.floor(Math.max(MIN_BUDGET_BYTES, budgetBytes(limits, "clustered") * READERS_RATIO));
}

/**
 * Returns the resident memory for client connections. `usedBytes` is the part of the `allocate` areas in use, or null for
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

/** The limits of a pool that callers share. See `FairShare`. It holds at most `limit` plus `reserve`. */
interface Pool {
  readonly limit: number;
  readonly reserve: number;
  readonly share: number;
}

/** Returns the pools that all listeners and members of a process share. */
export function processPools(
  limits: ProcessLimits,
): Readonly<Record<"uploads" | "backlog" | "streams" | "input", Pool>> {
  const sizeBytes = budgetBytes(limits, "clustered");
  const inputBytes = Math.min((limits.residentBytes - BASE_RESIDENT_BYTES) / 5, 4 * limits.heapBytes);
  return {
    // Large request bodies. The pool is small, because each takes `UPLOAD_COPIES` times its size.
    uploads: poolOf(sizeBytes / 10, UPLOAD_FAIR_RATIOS.reserve, UPLOAD_FAIR_RATIOS.share),
    // There are two pools of this size: for the body bytes that arrive before a connection is paused, and for large
    // headers.
    backlog: poolOf(Math.max(16 * MIB, sizeBytes / 4), 1 / 2, 1 / 8),
    // HTTP/2 streams. The minimum is 2,048 of them.
    streams: poolOf(Math.max(32 * MIB, sizeBytes / 2), 1 / 4, 1 / 16),
    // HTTP/2 input that waits for its turn. Its buffers are off the heap, apart from 1/64 for their objects.
    input: poolOf(Math.max(16 * MIB, inputBytes), 1 / 8, 1 / 32),
  };
}

function poolOf(limit: number, reserveRatio: number, shareRatio: number): Pool {
  return { limit, reserve: limit * reserveRatio, share: limit * shareRatio };
}

/** Returns the most bytes that each consumer can take on a member whose store is full, and their sum. */
export function ledgerOf(
  limits: ProcessLimits,
  mode: BudgetMode,
): {
  readonly rows: Readonly<Record<"lasting" | "transient", Readonly<Record<string, number>>>>;
  readonly sumBytes: number;
} {
  const stored = allocate(budgetBytes(limits, mode));
  const storeBytes = stored.keysBytes + stored.historyBytes;
  const { uploads, backlog, streams, input } = processPools(limits);
  const spareBytes = retainedLimitBytes(limits, storeBytes);
  const lasting = { runtime: BASE_RESIDENT_BYTES, ...stored };
  const transient = {
    // Includes `connectionHeapBytes`.
    connections: connectionLimitBytes(limits, storeBytes + stored.raftLogBytes),
    readers: readerLimitBytes(limits) * (READERS_OVERLOAD.limit + READERS_OVERLOAD.reserve),
    uploads: (uploads.limit + uploads.reserve) * UPLOAD_COPIES,
    bodyBacklog: backlog.limit + backlog.reserve,
    headBacklog: backlog.limit + backlog.reserve,
    streams: streams.limit + streams.reserve,
    streamInput: input.limit + input.reserve,
    storeFromLeader: mode === "clustered" ? storeBytes : 0,
    unsavedEntries: mode === "clustered" ? unsavedLimitBytes(limits) : 0,
    staleSnapshotData: spareBytes,
    decodedRequests: spareBytes * SPARE_HEAP_RATIOS.decodedRequests + DECODED_REQUESTS.reserve,
    writeResponses: spareBytes * SPARE_HEAP_RATIOS.writeResponses,
    listings: Math.max(spareBytes, readerLimitBytes(limits)) * SPARE_HEAP_RATIOS.listings,
    ...CACHE_SIZES,
    v2Responses: 2 * CACHE_SIZES.v2Responses,
    accounts: 2 * CACHE_SIZES.accounts,
  };
  const sumBytes = [lasting, transient].flatMap(Object.values<number>).reduce((sum, bytes) => sum + bytes);
  return { rows: { lasting, transient }, sumBytes };
}
