// The memory that gRPC connections and calls may take. The protocol's limits are in protocol/limits.ts, and the
// deadlines are those of HTTP/1.1, in ../limits.ts.

import { processPools } from "../../../memory/allocation.ts";
import { FairShare } from "../../../memory/fair-share.ts";
import { processLimits } from "../../../memory/process-limits.ts";

/** The resident memory and the heap of a connection without streams. See docs/reference/resource-limits.md. */
export const SESSION_COST = { residentBytes: 32_768, heapBytes: 8_192 } as const;

/** The resident memory and the heap of a stream with a small request and response, without its metadata. */
export const STREAM_COST = { residentBytes: 16_384, heapBytes: 10_240 } as const;

/** What a request adds in a proxy or gateway: a TLS connection to a member, and that connection's unread input. */
export const UPSTREAM_BYTES = 262_144;

/** The connection limit covers this many streams of each connection, so that every client can authenticate. */
export const FREE_STREAMS = 4;

const POOLS = processPools(processLimits());

/** Counts the further streams of each client in this process. */
export const streamBudget: FairShare = new FairShare(POOLS.streams);

/** The most that one upload takes in the backlog: its start, its window, and the buffers that they are views of. */
const UPLOAD_BACKLOG_BYTES = 262_144;

const POOL_CALLS = Math.floor(POOLS.backlog.limit / UPLOAD_BACKLOG_BYTES);

/** The concurrent calls that are not parked. See concurrency-limit.ts. */
export const ACTIVE_CALLS: Readonly<Record<"pool" | "min" | "max", number>> = {
  /** What the busy connections share. The upload backlog has space for this many uploads of any size. */
  pool: POOL_CALLS,
  /** What each connection gets. RFC 9113 recommends 100. */
  min: Math.max(8, Math.min(100, Math.floor(POOL_CALLS / 16))),
  /** As many calls with ordinary metadata as fit into the stream budget. */
  max: Math.floor(POOLS.streams.limit / (STREAM_COST.residentBytes + 1_024)),
};

/** A whole response up to this size is part of `STREAM_COST`. The reader budget counts larger ones. */
export const FREE_RESPONSE_BYTES = 4_096;

/** After a stream is dropped, its output may still be in the socket. The client has this long to read it. */
export const FLUSH_MAX_MS = 2_000;
