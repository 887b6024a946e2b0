// The memory that gRPC connections and calls may take. The protocol's limits are in protocol/limits.ts, and the
// deadlines are those of HTTP/1.1, in ../limits.ts.

import { processPools, readerLimitBytes } from "../../memory/allocation.ts";
import { FairShare, type FairShareLimits } from "../../memory/fair-share.ts";
import { processLimits } from "../../memory/process-limits.ts";
import type { Windows } from "./protocol/settings.ts";

/** The resident memory and the heap of a connection without streams. See docs/reference/resource-limits.md. */
export const SESSION_COST = { residentBytes: 32_768, heapBytes: 8_192 } as const;

/** The resident memory and the heap of a stream with a small request and response, without its metadata. */
export const STREAM_COST = { residentBytes: 16_384, heapBytes: 10_240 } as const;

/** The resident memory of a call that waits for its start, with the input of a narrow window, without its metadata. */
export const WAITING_CALL_BYTES = 2_048;

/** What a request adds in a proxy or gateway: a TLS connection to a member, and that connection's unread input. */
export const UPSTREAM_BYTES = 262_144;

/** The connection limit covers this many streams of each connection, so that every client can authenticate. */
export const FREE_STREAMS = 4;

const POOLS = processPools(processLimits());

/** Counts the further streams of each client in this process. */
export const streamBudget: FairShare = new FairShare(POOLS.streams);

/** The limit on streams that every connection announces: as many calls with ordinary metadata as the budget holds. */
export const CONCURRENT_STREAMS: number = Math.floor(
  POOLS.streams.limit / (STREAM_COST.residentBytes + 1_024),
);

/** The limits of `inputBudget`. */
export const INPUT_POOL: FairShareLimits = POOLS.input;

/**
 * Above this total in `inputBudget`, a connection that adds to it narrows its streams. The rest of the budget holds the
 * connection windows, which clients can use until they learn of that. The maximum holds 100 of the largest gRPC
 * messages, which is what HAProxy lets one client send concurrently.
 */
export const WIDE_INPUT_BYTES: number = Math.min(
  POOLS.input.limit / 4,
  processLimits().heapBytes / 4,
  2 ** 28,
);

/** The windows of every client. */
export const WINDOWS: Windows = {
  streamBytes: 2 ** 24, // above the largest request
  narrowBytes: 512,
  connectionBytes: Math.min(2 ** 22, Math.floor(POOLS.backlog.limit / 64)),
  duplexBytes: Math.floor(Math.min(WIDE_INPUT_BYTES, POOLS.input.limit / 8)),
};

/** A narrow connection has stalled if it delivers under `BODY_STEP_BYTES` in this time while a handler waits for input. */
export const NARROW_STALL_MS = 500;

/** A connection may always run this many calls of each method. It exceeds `FREE_STREAMS`, so a free call never waits. */
const UNQUEUED_CALLS = 8;

/** Whether another call of one method may start, or must wait for memory. `activeCount` excludes parked calls. */
export function mayStartCall(runningCount: number, activeCount: number): boolean {
  // Active calls take up to a third of the space, and leave the rest to waiting calls and to other clients.
  const freeBytes = POOLS.streams.limit - streamBudget.total;
  return runningCount < UNQUEUED_CALLS || 2 * activeCount * STREAM_COST.residentBytes < freeBytes;
}

/** The rules for the upload backlog, whose total decides when a handler gets a message of 8 KiB or more. */
export const BACKLOG: Readonly<
  Record<"eagerBytes" | "stepwiseBytes" | "stepwiseCount" | "wideBytes", number>
> = {
  /** Up to this total, a message is reserved whole, and its client may send all of it at once. */
  eagerBytes: POOLS.backlog.limit / 4,
  /** Up to this total, a connection may run `stepwiseCount` messages that are not reserved whole. Above it, only one. */
  stepwiseBytes: POOLS.backlog.limit / 2,
  stepwiseCount: 8,
  /** Above this total, connections narrow as if the input budget were short. Many small frames can cause that. */
  wideBytes: POOLS.backlog.limit * 0.75,
};

/** A whole response up to this size is part of `STREAM_COST`. The reader budget counts larger ones. */
export const FREE_RESPONSE_BYTES = 4_096;

/** What the responses to a burst may buffer together. The reader budget drops none of them at this size. */
export const BUFFERED_RESPONSES_BYTES: number = readerLimitBytes(processLimits()) / 2;

/** After a stream is dropped, its output may still be in the socket. The client has this long to read it. */
export const FLUSH_MAX_MS = 2_000;
