// Limits of the HTTP engines. As in etcd, there is no response timeout: long polls and streams last until the
// client disconnects, or until `ReaderBudget` drops a client that has stopped reading.

import { HttpBodyError } from "@kv/rafthttp/http";

/** Maximum size of the request line and headers. Same as etcd. */
export const HEAD_SIZE_MAX_BYTES = 1_048_576;

/** The connection limit covers a head up to this size, so it is never rejected. */
export const FREE_HEAD_BYTES = 8_192;

/**
 * Maximum time from the first byte of a head to the last. Generous, since a normal head fits in one packet.
 */
export const HEAD_TIME_MAX_MS = 60_000;

/**
 * A body must deliver `BODY_STEP_BYTES` in each such interval. The total time is unlimited, to allow large
 * snapshots.
 */
export const BODY_STEP_MS = 60_000;

/** Minimum body bytes per interval. No real network is slower. */
export const BODY_STEP_BYTES = 4_096;

/** The connection limit covers smaller bodies, so they are never rejected. */
export const BUDGETED_BODY_BYTES = 8_192;

/** Maximum unread body bytes to buffer before the socket is paused. */
export const BODY_QUEUE_MAX_BYTES = 65_536;

/** If a socket was paused for at most this long, EOF is treated as a half-close rather than a disconnect. */
export const USUAL_PAUSE_MS = 500;

/**
 * Maximum bytes of an unwanted body to discard for the sake of connection reuse. Beyond this, the connection
 * is closed.
 */
export const BODY_DROP_MAX_BYTES = 16_777_216;

/** Maximum pipelined input to buffer during a response before the socket is paused. */
export const PIPELINE_MAX_BYTES = 65_536;

/** Maximum total size of a body's chunk extensions, which are ignored. */
export const CHUNK_EXTENSIONS_MAX_BYTES = 16_384;

/** Maximum total size of a body's trailers, which are ignored. */
export const TRAILERS_MAX_BYTES = 8_192;

/** Longer responses use chunked encoding, as in etcd. */
export const LENGTH_MAX_BYTES = 2_048;

/**
 * Longer responses are written in chunks of this size, with backpressure. A 64 KiB value still fits in one
 * write.
 */
export const CHUNK_SIZE_BYTES = 262_144;

/** Maximum duration of a TLS handshake. Same as etcd; Node's default is two minutes. */
export const HANDSHAKE_TIME_MAX_MS = 10_000;

/** Listen backlog. Node's default of 511 overflows during connection bursts. */
export const BACKLOG = 4_096;

/** Time for the client to read the last response and close before the socket is destroyed. */
export const LINGER_MS = 500;

/** Time for an HTTP/2 client to read the first GOAWAY of a drain, and for the calls that it has started by then. */
export const GOAWAY_GRACE_MS = 1_000;

/** Grace period for pending responses after `close`, including those to slow readers. */
export const CLOSE_GRACE_MS = 2_000;

/** Returns the error for a request body above the handler's limit. The handler chooses the response. */
export function bodyTooLarge(limitBytes: number): HttpBodyError {
  return new HttpBodyError("too_large", `body is longer than ${limitBytes} bytes`);
}
