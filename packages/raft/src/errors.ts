// The package's error class. Expected outcomes, such as a dropped proposal or a compacted range, are returned
// as values instead.

/** Stable error codes. They are part of the public API. */
export type RaftErrorCode =
  | "E_LOCAL_MSG"
  | "E_PEER_NOT_FOUND"
  | "E_FORGED"
  | "E_PROPOSAL_DROPPED"
  | "E_STOPPED"
  | "E_U64_RANGE"
  | "E_CODEC"
  | "E_CONFIG"
  | "E_SNAP_OUT_OF_DATE"
  | "E_COMPACTED"
  | "E_UNAVAILABLE"
  | "E_CONF_CHANGE"
  | "E_BUSY"
  | "E_REQUEST_ID_REUSED"
  | "E_LOST"
  | "E_UNKNOWN"
  | "E_FATAL";

/** An error from this package. Match on `code`, because messages may change. */
export class RaftError extends Error {
  override readonly name: string = "RaftError";
  readonly code: RaftErrorCode;
  readonly details: Readonly<Record<string, unknown>>;

  constructor(
    code: RaftErrorCode,
    message: string,
    options: { details?: Readonly<Record<string, unknown>>; cause?: unknown } = {},
  ) {
    super(message, { cause: options.cause });
    this.code = code;
    this.details = options.details ?? {};
  }
}
