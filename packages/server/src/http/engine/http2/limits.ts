// Limits of the HTTP/2 transport. The deadlines are those of HTTP/1.1, in ../limits.ts.

import { budgetBytes } from "../../../memory/allocation.ts";
import { FairShare } from "../../../memory/fair-share.ts";
import { processLimits } from "../../../memory/process-limits.ts";

/** Maximum size of a request's metadata, as HPACK counts it. gRPC's own default is 8 KiB. */
export const METADATA_MAX_BYTES = 16_384;

/** The cost of a stream with a small request and response. An idle one takes 6 KiB of heap and 13 KiB of RSS. */
export const STREAM_BYTES = 16_384;

/** The connection limit covers this many streams of each connection, so that every client can authenticate. */
export const FREE_STREAMS = 4;

/** What an HTTP/2 session and its free streams add to the cost of a connection. */
export const SESSION_BYTES: number = 65_536 + FREE_STREAMS * STREAM_BYTES;

/** Maximum streams of a connection. A gRPC client queues further calls, so `streamBudget` is usually lower. */
export const STREAMS_MAX = 65_536;

const STREAMS_BYTES = Math.max(2_048 * STREAM_BYTES, budgetBytes(processLimits(), "clustered") / 2);

/** Counts the open streams of each client in this process. */
export const streamBudget: FairShare = new FairShare({
  limit: STREAMS_BYTES,
  reserve: STREAMS_BYTES / 4,
  share: STREAMS_BYTES / 16,
});

/** Input is parsed in slices of this size. One slice can open hundreds of streams. */
export const INPUT_SLICE_BYTES = 8_192;

/** Output is written in chunks of this size, so that the reader budget sees the progress of a slow client. */
export const OUTPUT_CHUNK_BYTES = 65_536;

/** A whole response up to this size is part of `STREAM_BYTES`. The reader budget counts larger ones. */
export const FREE_RESPONSE_BYTES = 4_096;

/** The flow-control window of a connection. Each stream has the default of 64 KiB. */
export const CONNECTION_WINDOW_BYTES = 4_194_304;

/** Node rejects new streams while a session has this much unsent output, in megabytes. */
export const SESSION_MEMORY_MB = 64;

/** After a stream is dropped, its output may still be in the socket. The client has this long to read it. */
export const FLUSH_MAX_MS = 2_000;
