// The package's error class. A failure to send a message is never thrown: it is counted and reported to raft.

/**
 * The stable code of a {@link TransportError}.
 *
 * - `E_FRAME`: a malformed stream frame or body
 * - `E_TOO_LARGE`: a length above this package's limit
 * - `E_STATUS`: an unexpected HTTP status
 * - `E_TIMEOUT`: the peer did not respond or read in time
 * - `E_URL`: an invalid peer URL
 * - `E_VERSION`: an invalid version string
 * - `E_CLOSED`: the transport, peer or stream was closed
 */
export type TransportErrorCode =
  | "E_FRAME"
  | "E_TOO_LARGE"
  | "E_STATUS"
  | "E_TIMEOUT"
  | "E_URL"
  | "E_VERSION"
  | "E_CLOSED";

/** An error thrown by this package. Branch on `code`, not on the message. */
export class TransportError extends Error {
  override readonly name = "TransportError";
  readonly code: TransportErrorCode;

  constructor(code: TransportErrorCode, message: string, options: { readonly cause?: unknown } = {}) {
    super(message, { cause: options.cause });
    this.code = code;
  }
}
