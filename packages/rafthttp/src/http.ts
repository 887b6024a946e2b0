// The interface between HTTP handlers and engines. A handler maps a request to a response and never sees a
// socket. An engine parses requests and writes responses.

/**
 * Request, response and handler types that are independent of the HTTP engine.
 *
 * @module @kv/rafthttp/http
 */

/** An HTTP request as passed to a handler. */
export interface HttpRequest {
  /** The method as received, case-sensitive, such as `GET`. */
  readonly method: string;
  /**
   * The path without the query, percent-decoded once. Invalid UTF-8 bytes become surrogates U+DC80 to U+DCFF.
   */
  readonly path: string;
  /** The path as received, still percent-encoded. */
  readonly rawPath: string;
  /** The unparsed query string, without the question mark. */
  readonly query: string;
  /** Returns the first value of a header. `name` must be lower case. */
  header(name: string): string | undefined;
  /** All headers in their original order and case. Built lazily, for handlers that proxy requests. */
  readonly headers: HttpHeaders;
  /**
   * Reads the whole body. Returns synchronously if the body is empty or has already arrived.
   *
   * @throws {HttpBodyError} Thrown or as a rejection: `too_large` above `limit` bytes, `aborted` if the
   *   client disconnected.
   */
  body(limit: number): Uint8Array | Promise<Uint8Array>;
  /**
   * Reads the body as a latin1 string, which may be cheaper than decoding `body`. Use only one of the two.
   */
  latin1(limit: number): string | Promise<string>;
  /** The body as a stream of chunks. It cannot be combined with `body` or `latin1`. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The other end of the connection. */
  readonly remote: {
    readonly address: string;
    /** The CN of the client certificate, if it was verified. */
    readonly commonName?: string;
    /** True if that certificate can also identify a server, as a member's can. */
    readonly isServer?: boolean;
  };
  /** Whether this connection uses TLS. */
  readonly isSecure?: boolean;
  /**
   * Aborts when the client disconnects, or with a `ListenerClosingError` when the listener closes. Created
   * lazily.
   */
  readonly signal: AbortSignal;
}

/** Header names and values in wire order. */
export type HttpHeaders = readonly (readonly [name: string, value: string])[];

/**
 * An HTTP response. An array body is sent as the concatenation of its parts. For an async iterable, the
 * headers are sent immediately and each chunk as it is produced; if the iterator throws, the connection is
 * aborted.
 */
export interface HttpResponse {
  readonly status: number;
  readonly headers: HttpHeaders;
  readonly body:
    | string
    | Uint8Array
    | readonly (Uint8Array | string)[]
    | AsyncIterable<Uint8Array | string>
    | null;
  /**
   * An optional fast path for a GET whose response depends only on the request line and headers. The engine
   * may call it for a later GET that differs only in its raw path. It returns a response with a short text
   * body, or null to fall back to the handler. Middleware that modifies responses or rejects requests must
   * omit it.
   */
  readonly again?: (rawPath: string) => (HttpResponse & { readonly body: string }) | null;
  /**
   * Returns the trailers, after the body has been sent. Only HTTP/2 sends them. There, a response with neither a body
   * nor trailers is a single frame.
   *
   * @internal
   */
  readonly trailers?: () => HttpHeaders;
}

/** Maps a request to a response. It returns synchronously if the response is already known. */
export type HttpHandler = (request: HttpRequest) => HttpResponse | Promise<HttpResponse>;

/** A failure to read a request body. */
export class HttpBodyError extends Error {
  override readonly name = "HttpBodyError";
  readonly code: "too_large" | "aborted";

  constructor(code: "too_large" | "aborted", message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * The abort reason when the listener closes while the client is still connected. A pending response is still
 * delivered, but a stream stops.
 */
export class ListenerClosingError extends HttpBodyError {
  constructor() {
    super("aborted", "listener is closing");
  }
}
