// Forwards one request to one member and streams the response back, without hop-by-hop headers.

import { randomUUID } from "node:crypto";
import { Readable } from "node:stream";
import { connectionError } from "@kv/client/internal";
import { systemClock } from "@kv/rafthttp";
import { peerConnector } from "@kv/rafthttp/internal";
import type { PeerTlsSource } from "@kv/rafthttp";
import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { ErrorFields } from "@kv/server";
import { Agent, errors } from "undici";
import type { UpstreamTimeouts } from "../config/types.ts";

/** The parts of a request that are forwarded, apart from its body. */
export type UpstreamRequest = Pick<
  HttpRequest,
  "method" | "path" | "rawPath" | "query" | "headers" | "remote" | "signal"
>;

/** A member did not return a usable response. */
export class UpstreamError extends Error {
  override readonly name = "UpstreamError";
  /** Whether the member may have received part of the request. */
  readonly mayHaveBeenSent: boolean;
  /** Whether only this request failed, and the member still responds to others. */
  readonly isMemberAlive: boolean;
  readonly fields: ErrorFields;

  constructor(
    message: string,
    options: { mayHaveBeenSent: boolean; isMemberAlive?: boolean; cause: unknown; fields?: ErrorFields },
  ) {
    super(message, { cause: options.cause });
    this.mayHaveBeenSent = options.mayHaveBeenSent;
    this.isMemberAlive = options.isMemberAlive ?? false;
    this.fields = options.fields ?? { code: "proxy-request-failed" };
  }
}

const HOP_BY_HOP = new Set([
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authorization",
  "te",
  "trailers",
  "transfer-encoding",
  "upgrade",
]);
/** Request headers that the proxy regenerates or has already handled. */
const REPLACED_REQUEST_HEADERS = new Set(["content-length", "expect", "x-forwarded-for"]);
/** Response headers that the HTTP engine sets. */
const REPLACED_RESPONSE_HEADERS = new Set(["content-length", "date"]);

/** Request bodies are written in chunks of this size, with backpressure. */
const CHUNK_SIZE_BYTES = 65_536;
/** Responses up to this size keep their Content-Length. etcd sends longer ones chunked. */
const LENGTH_MAX_BYTES = 2_048;
/**
 * As in etcd. The kernel accepts a connection by itself, but the handshake needs the member, which may be
 * busy.
 */
const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Less than the 5 s after which some servers close idle connections. */
const KEEP_ALIVE_MS = 3_000;
/** A redirect repeats a URL of up to 1 MiB, which percent-encoding can triple. */
const RESPONSE_HEAD_MAX_BYTES = 4 * 1024 * 1024;
/** How long a member has to show that it is alive, after a request has stalled or lost its connection. */
const PROBE_TIMEOUT_MS = 1_000;
/** The type, flags and stream ID of an HTTP/2 SETTINGS frame, which follow its 3-byte length. */
const HTTP2_SETTINGS = "\u0004\0\0\0\0\0";
/** A member at such a URL rejects a Host that is not its own. */
const PLAIN_LOOPBACK_URL = /^http:\/\/(?:localhost|127\.[\d.]+|\[::1\])(?::|$)/i;

/** The connection pool to the members. Each concurrent request uses its own connection. */
export class Upstream {
  readonly #agent: Agent;
  readonly #writeMs: number;
  /** The probes in flight, by endpoint. */
  readonly #probes = new Map<string, Promise<boolean>>();
  /** Identifies this proxy's requests, for loop detection. */
  readonly #via = `1.1 kvd-${randomUUID()}`;

  /** `tls` has the client certificate and the CAs for connections to members. */
  constructor(timeouts: UpstreamTimeouts, tls: PeerTlsSource | null) {
    this.#writeMs = timeouts.writeMs;
    const connect = peerConnector({
      dialTimeoutMs: timeouts.dialMs,
      handshakeTimeoutMs: HANDSHAKE_TIMEOUT_MS,
      tls,
    });
    this.#agent = new Agent({
      // Otherwise undici serializes https dials until it learns whether the server speaks HTTP/2. If the
      // machine is down, the tenth client would wait for ten dial timeouts.
      allowH2: false,
      pipelining: 1,
      maxHeaderSize: RESPONSE_HEAD_MAX_BYTES,
      keepAliveTimeout: KEEP_ALIVE_MS,
      keepAliveMaxTimeout: KEEP_ALIVE_MS,
      // By default undici verifies the certificate against the Host header, which names the proxy.
      connect: (target, callback) => connect({ ...target, servername: "" }, callback),
      headersTimeout: timeouts.readMs,
      bodyTimeout: timeouts.readMs,
    });
  }

  /**
   * Sends a request with its buffered `body` to `endpoint`, a URL without a path.
   *
   * @throws {UpstreamError} if there is no response, or `request.signal.reason` if the client disconnects.
   */
  async send(endpoint: string, request: UpstreamRequest, body: Uint8Array): Promise<HttpResponse> {
    const stalled = new AbortController();
    let cancelTimer: (() => void) | undefined;
    let isWriting = true;
    const stopTimer = (): void => {
      isWriting = false;
      cancelTimer?.();
    };
    const startTimer = (): void => {
      if (this.#writeMs > 0) cancelTimer = systemClock.after(this.#writeMs, () => void onStall());
    };
    // A healthy member stops reading while an upload waits for its budget.
    const onStall = async (): Promise<void> => {
      const isAlive = await this.#probe(endpoint);
      if (!isWriting) return;
      if (isAlive) startTimer();
      else stalled.abort(new Error(`request could not be written within ${this.#writeMs} ms`));
    };
    try {
      const response = await this.#agent.request({
        origin: endpoint,
        path: request.query === "" ? request.rawPath : `${request.rawPath}?${request.query}`,
        method: request.method,
        headers: [...headersFor(request, body.length, endpoint), "Via", this.#via],
        body: body.length === 0 ? null : timedBody(body, startTimer).once("end", stopTimer),
        signal: AbortSignal.any([request.signal, stalled.signal]),
        responseHeaders: "raw",
      });
      return await toResponse(request.method, response.statusCode, pairsOf(response.headers), response.body);
    } catch (cause) {
      request.signal.throwIfAborted();
      if (isHttp2Only(cause)) {
        const fields = { code: "etcd-grpc-only" };
        throw new UpstreamError("endpoint serves only gRPC", { mayHaveBeenSent: false, cause, fields });
      }
      const { message, outcomeUnknown } = connectionError(cause);
      const isTimeout = stalled.signal.aborted || cause instanceof errors.HeadersTimeoutError;
      // A healthy member closes a connection after an oversized request, and at its connection limit.
      const isMemberAlive = outcomeUnknown && !isTimeout && (await this.#probe(endpoint));
      throw new UpstreamError(message, {
        mayHaveBeenSent: outcomeUnknown || stalled.signal.aborted,
        isMemberAlive,
        cause,
      });
    } finally {
      stopTimer();
    }
  }

  /** Reports whether this proxy sent `request`, which means that an endpoint leads back to it. */
  hasSent(request: Pick<HttpRequest, "headers">): boolean {
    return request.headers.some(([name, value]) => name.toLowerCase() === "via" && value === this.#via);
  }

  /** Closes all connections, including those with requests in flight. */
  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** Reports whether the member serves a small request. Concurrent callers share one probe. */
  #probe(origin: string): Promise<boolean> {
    let probe = this.#probes.get(origin);
    if (probe !== undefined) return probe;
    const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
    probe = this.#agent
      .request({ origin, method: "GET", path: "/version", headers: ["Via", this.#via], signal })
      .then(({ statusCode, body }) => body.dump().then(() => statusCode === 200))
      .catch(() => false)
      .finally(() => this.#probes.delete(origin));
    this.#probes.set(origin, probe);
    return probe;
  }
}

/**
 * Recognizes an HTTP/2-only server. It always opens with a SETTINGS frame and has not processed the request.
 */
function isHttp2Only(cause: unknown): boolean {
  return (
    cause instanceof errors.HTTPParserError &&
    "data" in cause &&
    String(cause.data).startsWith(HTTP2_SETTINGS, 3)
  );
}

/**
 * Streams `body` and calls `startTimer` on the first read. undici starts reading once it is connected, and
 * reads the end after the socket has accepted the rest.
 */
function timedBody(body: Uint8Array, startTimer: () => void): Readable {
  let offset = 0;
  return new Readable({
    read() {
      if (offset === 0) startTimer();
      this.push(offset < body.length ? body.subarray(offset, (offset += CHUNK_SIZE_BYTES)) : null);
    },
  });
}

function headersFor(request: UpstreamRequest, length: number, endpoint: string): string[] {
  const checksHost = PLAIN_LOOPBACK_URL.test(endpoint);
  const headers: string[] = [];
  const forwarded: string[] = [];
  for (const [name, value] of request.headers) {
    const lower = name.toLowerCase();
    if (lower === "x-forwarded-for") forwarded.push(value);
    // The proxy has already checked the Host and a form's origin. A member knows neither the proxy's name nor its --cors.
    const isChecked = lower === "host" ? checksHost : lower === "origin" && request.method === "POST";
    if (!HOP_BY_HOP.has(lower) && !REPLACED_REQUEST_HEADERS.has(lower) && !isChecked)
      headers.push(name, value);
  }
  // Unwrap the IPv4-mapped address that a dual-stack listener reports.
  forwarded.push(request.remote.address.replace(/^::ffff:/i, ""));
  headers.push("X-Forwarded-For", forwarded.join(", "));
  if (length > 0) headers.push("Content-Length", String(length));
  return headers;
}

type Body = AsyncIterable<Uint8Array> & { dump(): Promise<void>; bytes(): Promise<Uint8Array> };

async function toResponse(
  method: string,
  status: number,
  all: HttpHeaders,
  body: Body,
): Promise<HttpResponse> {
  const headers = all.filter(([name]) => {
    const lower = name.toLowerCase();
    return !HOP_BY_HOP.has(lower) && !REPLACED_RESPONSE_HEADERS.has(lower);
  });
  const announced = all.find(([name]) => name.toLowerCase() === "content-length")?.[1];
  const length = announced === undefined ? Infinity : Number(announced);
  if (status === 204 || status === 304) {
    await body.dump();
    return { status, headers, body: null };
  }
  if (!(length <= LENGTH_MAX_BYTES)) return { status, headers, body };
  // For HEAD, pass a dummy body: the engine reports its length without sending it.
  return { status, headers, body: method === "HEAD" ? new Uint8Array(length) : await body.bytes() };
}

/** Pairs up undici's raw headers, which alternate between names and values. */
function pairsOf(raw: unknown): HttpHeaders {
  if (!Array.isArray(raw)) throw new TypeError("expected raw headers");
  const pairs: [string, string][] = [];
  for (let i = 0; i + 1 < raw.length; i += 2) pairs.push([String(raw[i]), String(raw[i + 1])]);
  return pairs;
}
