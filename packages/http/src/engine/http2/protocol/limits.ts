// The limits of one HTTP/2 session. docs/reference/resource-limits.md states them for users.

/** Maximum size of a gRPC call's metadata, as HPACK counts it. gRPC's own default is 8 KiB. */
export const METADATA_MAX_BYTES = 16_384;

/**
 * A longer header block closes the connection, because skipping it would corrupt the HPACK table. So does an incomplete
 * one above `freeBytes` that does not fit into the backlog of large heads.
 */
export const HEADER_BLOCK_MAX = { bytes: 1_048_576, freeBytes: 65_536, frames: 128 } as const;

/** Maximum streams of a connection. The announced limit is usually lower. */
export const STREAMS_MAX = 65_536;

/** Received DATA is returned to the connection's window in steps of this size, or of a quarter of a smaller window. */
export const WINDOW_STEP_BYTES = 1_048_576;

/** A response above this size is large. HAProxy 2.6 buffers a smaller one, and keeps reading its connection. */
export const SMALL_RESPONSE_BYTES = 8_192;

/**
 * The allowance for frames that do no work, such as PING, SETTINGS, RST_STREAM and empty DATA. Each stream and each
 * DATA frame adds `earned` to it without a limit, so a client may cancel every call that it has made.
 */
export const OVERHEAD_FRAMES = { burst: 10_000, perSecond: 1_000, earned: 4 } as const;

/** Frames that are parsed in one scheduled step. They take a few milliseconds at most. */
export const SLICE_FRAMES = 512;

/** DATA frames wait in their streams while this much output waits for the socket. */
export const OUTPUT_CHUNK_BYTES = 65_536;

/**
 * The connection stops reading while this much output waits for the socket. DATA alone never reaches it, because a
 * proxy may not read our responses until we have read its requests.
 */
export const UNREAD_OUTPUT_MAX_BYTES = 262_144;
