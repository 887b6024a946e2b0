// The interface between the client and its HTTP library. Applications can implement it for faster startup, a
// proxy or tests. The built-in ones are in undici-transport.ts and fetch-transport.ts.

import { errorsIn, isError } from "../runtime/is-error.ts";
import { ClientError } from "../errors.ts";

/** The header by which kvd recognizes a repeated write. @internal */
export const WRITE_ID_HEADER = "x-kv-write-id";

/** In place of an ID, this asks kvd whether it accepts IDs. It must be safe for CORS in Accept. @internal */
export const WRITE_ID_QUESTION = "*";

/** An HTTP request for a {@link Transport}. */
export interface TransportRequest {
  readonly method: string;
  /** The scheme, host and port, such as `http://127.0.0.1:2379`. */
  readonly endpoint: string;
  /** The encoded path and query. */
  readonly path: string;
  /** The request headers, with lower-case names. */
  readonly headers: Readonly<Record<string, string>>;
  /** The body to send as UTF-8, or null. */
  readonly body: string | null;
  /** Cancels the request, including while the response body is being read. */
  readonly signal: AbortSignal;
  /**
   * Call this before writing the request's first byte, even on a reused connection. See
   * {@link Transport.reportsSending}.
   */
  readonly onSending?: (() => void) | undefined;
}

/** An HTTP response with a streaming body. */
export interface TransportResponse {
  /** The HTTP status. */
  readonly status: number;
  /** Returns the value of a header by its lower-case name, or null if it is missing. */
  readonly header: (name: string) => string | null;
  /** The body, which is read at most once. Exiting the loop early cancels the request. */
  readonly body: AsyncIterable<Uint8Array>;
}

/** Sends HTTP requests. An implementation must not follow redirects or retry. */
export interface Transport {
  /**
   * Set this if the transport calls `onSending` for every request. The client can then safely retry any write
   * that failed before that call. Otherwise, a request counts as sent unless its error proves that it was
   * not.
   */
  readonly reportsSending?: true;
  /**
   * Sends a request and resolves when the response headers arrive.
   *
   * @throws the HTTP library's error, which the client converts to a `ClientError`
   */
  send(request: TransportRequest): Promise<TransportResponse>;
  /** Closes all connections. Must be idempotent. */
  close(): Promise<void>;
}

/** The part of an undici `Dispatcher` that the client uses. Dispatchers of undici 6, 7 and 8 fit. */
export interface Dispatcher {
  /** Sends a request and reports its progress to `handler`. */
  dispatch(options: object, handler: object): boolean;
  /** Waits for the requests in flight, then closes all connections. */
  close(): Promise<void>;
  /** Closes all connections immediately. */
  destroy(): Promise<void>;
}

/** TLS settings for https endpoints. Each value is PEM, as a string or bytes. */
export interface TlsOptions {
  /** The CA certificates for verifying servers. Default: the CAs that Node.js trusts. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client certificate for mTLS. Requires `key`. */
  readonly cert?: string | Uint8Array | undefined;
  /** The unencrypted private key for `cert`. */
  readonly key?: string | Uint8Array | undefined;
}

// Connect errors that can lack a `syscall`: undici's timeout, and the errors of Bun's fetch.
const CONNECT_ERRORS = new Set(["UND_ERR_CONNECT_TIMEOUT", "ECONNREFUSED", "ENOTFOUND"]);

// Certificate verification errors. The client detects them during the handshake, before it sends the request.
const CERTIFICATE_ERRORS = new Set([
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "CERT_SIGNATURE_FAILURE",
  "CERT_UNTRUSTED",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "ERR_TLS_CERT_ALTNAME_INVALID",
  "INVALID_CA",
  "INVALID_PURPOSE",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "UNSPECIFIED", // Usually a key that is too short, or a SHA-1 signature.
]);

/**
 * Converts an error from the HTTP library to a {@link ClientError}.
 *
 * Only DNS, connect and certificate verification failures prove that nothing was sent. All other errors have
 * `outcomeUnknown` set.
 */
export function connectionError(cause: unknown): ClientError {
  const { code, syscall, message } = systemError(cause);
  if (syscall === "connect" || syscall === "getaddrinfo" || CONNECT_ERRORS.has(code)) {
    return new ClientError("E_UNREACHABLE", message, { cause });
  }
  if (CERTIFICATE_ERRORS.has(code)) return new ClientError("E_TLS", message, { cause });
  if (code.startsWith("ERR_SSL_") || code === "EPROTO") {
    return new ClientError("E_TLS", message, { cause, outcomeUnknown: true });
  }
  return new ClientError("E_CONNECTION", message, { cause, outcomeUnknown: true });
}

function systemError(cause: unknown): { code: string; syscall: string; message: string } {
  // A host with several addresses produces one error per address, all from the same stage.
  const [first] = errorsIn(cause);
  if (first !== undefined) return systemError(first);
  if (!isError(cause)) return { code: "", syscall: "", message: String(cause) };
  // Node.js reports a truncated response as just "aborted", which is unhelpful in a log.
  const words =
    cause.message === "aborted" ? "the connection closed before the response was complete" : cause.message;
  const message = tlsReason(cause) ?? words;
  return { code: textField(cause, "code"), syscall: textField(cause, "syscall"), message };
}

// OpenSSL's reasons for a response that is not TLS.
const NOT_TLS = /wrong version number|packet length too long|http request/;

/** Extracts the reason from an OpenSSL error, without its source paths. Returns null for other errors. */
function tlsReason(cause: Error): string | null {
  const inMessage = /:SSL routines:[^:]*:([^:]+)/.exec(cause.message)?.[1] ?? "";
  const reason = textField(cause, "reason") || inMessage;
  if (reason === "") return null;
  return NOT_TLS.test(reason) ? `the server does not speak TLS (${reason}): is its URL http://?` : reason;
}

function textField(error: Error, name: "code" | "syscall" | "reason"): string {
  const value: unknown = Reflect.get(error, name);
  return typeof value === "string" ? value : "";
}
