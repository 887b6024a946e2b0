// The package's error class and its stable codes.

import { isError, systemErrorIn } from "./system-error.ts";

/**
 * The stable code of a {@link WalError}.
 *
 * - `E_CRC`: a record does not match the rolling CRC
 * - `E_DAMAGED`: a frame or record is malformed and is not a torn write
 * - `E_TORN`: a segment other than the last ends inside a frame
 * - `E_GAP`: entries or segments are missing, or committed entries are overwritten
 * - `E_METADATA`: the metadata record is missing or differs between segments
 * - `E_SNAPSHOT_MISMATCH`: the WAL has a snapshot record with the same index but a different term
 * - `E_NO_SNAPSHOT`: the WAL has no record of the snapshot it was opened at
 * - `E_NO_SEGMENT`: no segment starts at or before that snapshot
 * - `E_COMMIT`: the commit index is out of range
 * - `E_EXISTS`: a WAL already exists
 * - `E_LOG_LOST`: there are snapshots but no WAL
 * - `E_LAYOUT`: the data directory has an unsupported layout or a newer data format
 * - `E_LOCKED`: another process is using the directory
 * - `E_FAILED`: a write, fsync or rename failed, and the WAL must not be used again
 * - `E_CLOSED`: the WAL is closed
 * - `E_IO`: reading, listing, locking or removing a file failed
 * - `E_ASSERT`: an invariant or a precondition was violated
 */
export type WalErrorCode =
  | "E_CRC"
  | "E_DAMAGED"
  | "E_TORN"
  | "E_GAP"
  | "E_METADATA"
  | "E_SNAPSHOT_MISMATCH"
  | "E_NO_SNAPSHOT"
  | "E_NO_SEGMENT"
  | "E_COMMIT"
  | "E_EXISTS"
  | "E_LOG_LOST"
  | "E_LAYOUT"
  | "E_LOCKED"
  | "E_FAILED"
  | "E_CLOSED"
  | "E_IO"
  | "E_ASSERT";

/** The position of a frame: the segment's file name and the byte offset of the frame's length field. */
export interface FramePosition {
  readonly segment: string;
  readonly offset: number;
}

/**
 * The error thrown by this package. Match on `code`, not on the message.
 *
 * If a system call failed, `systemCode` is set (`ENOSPC`, `EACCES`, …) and the error does not indicate
 * corruption. The original error, with its path, is in the `cause` chain.
 */
export class WalError extends Error {
  override readonly name: string = "WalError";
  readonly code: WalErrorCode;
  /** The position of the invalid frame, or null if the error does not concern a frame. */
  readonly at: FramePosition | null;
  /** The code of the underlying system error, or null if there is none. */
  readonly systemCode: string | null;

  constructor(
    code: WalErrorCode,
    message: string,
    options: { at?: FramePosition | null; cause?: unknown } = {},
  ) {
    const { at = null, cause } = options;
    const place = at === null ? "" : ` (${at.segment} at offset ${at.offset})`;
    const reason = isError(cause) ? cause.message : "";
    super(message.includes(reason) ? message + place : `${message}${place}: ${reason}`, { cause });
    this.code = code;
    this.at = at;
    this.systemCode = systemErrorIn(cause)?.code ?? null;
  }
}
