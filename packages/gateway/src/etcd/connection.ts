// A gRPC connection over HTTP/2 to one etcd member. It does not reconnect; `EtcdClient` opens a new one. Hot
// path.

import dns from "node:dns";
import { connect, constants } from "node:http2";
import type {
  ClientHttp2Session,
  ClientHttp2Stream,
  IncomingHttpHeaders,
  IncomingHttpStatusHeader,
} from "node:http2";
import type { LookupFunction } from "node:net";
import type { SecureContextOptions } from "node:tls";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import { RpcError, rpcErrorOf, RpcStatus } from "./errors.ts";
import { FrameReader } from "@kv/server/internal/v3";

/** The CA and client certificate for https endpoints. */
export type EtcdTls = Pick<SecureContextOptions, "ca" | "cert" | "key" | "minVersion">;

/** A caching resolver for the host names of endpoints. */
export interface EtcdHosts {
  /** Same as `dns.lookup`. The caller waits 6 s, so a later result should be cached for the next attempt. */
  readonly lookup: LookupFunction;
  /** Called if connecting to a host failed, which means that its cached addresses may be stale. */
  doubt(hostname: string): void;
}

interface StreamOptions {
  readonly needsLeader?: boolean;
  readonly onBytes?: () => void;
  readonly frames?: Pick<FrameReader, "push">;
}

const UNCACHED_HOSTS: EtcdHosts = {
  lookup: (hostname, options, callback) => dns.lookup(hostname, options, callback),
  doubt: () => {},
};

/**
 * A lookup takes 5 s if the first of two name servers is down. If all are down, this delays failover to the
 * next endpoint.
 */
const LOOKUP_TIMEOUT_MS = 6_000;

/** Starts once the address is resolved. */
const CONNECT_TIMEOUT_MS = 3_000;

/**
 * The timeout per address if a name has several. By default Node allows each but the last at most 500 ms and
 * never retries it, so a distant etcd would be unreachable. This leaves time for four addresses.
 */
const DIALING = { autoSelectFamilyAttemptTimeout: CONNECT_TIMEOUT_MS / 4 };

// etcd closes connections that ping more often than every 5 s, and closes an otherwise idle one after 40 s of
// such pings.
const PING_INTERVAL_MS = 10_000;
const PING_TIMEOUT_MS = 5_000;

/** The session memory limit in megabytes. Node's default of 10 kills a session under load. */
const SESSION_MEMORY_MB = 512;

/** The flow-control window. Range and watch responses can be large. */
const WINDOW_BYTES = 8 * 1024 * 1024;

const STATUS_UNREADABLE = "etcd sent no status";

/** An open connection to one endpoint. */
export class Connection {
  readonly endpoint: string;
  /** Resolves when the connection accepts no more calls. */
  readonly closed: Promise<void>;
  readonly #session: ClientHttp2Session;

  private constructor(endpoint: string, session: ClientHttp2Session) {
    this.endpoint = endpoint;
    this.#session = session;
    this.closed = new Promise((resolve) => {
      session.once("close", resolve);
      session.once("goaway", () => resolve());
    });
    const pings = setInterval(() => this.#ping(), PING_INTERVAL_MS).unref();
    session.once("close", () => clearInterval(pings));
  }

  /**
   * Connects to an endpoint.
   *
   * @throws {RpcError} `Unavailable`, with `isWithoutEffect` set
   */
  static open(endpoint: string, tls: EtcdTls | null, hosts: EtcdHosts = UNCACHED_HOSTS): Promise<Connection> {
    return new Promise((resolve, reject) => {
      let hasFailed = false;
      let timer: NodeJS.Timeout | undefined;
      const setDeadline = (limitMs: number, failure: string): void => {
        clearTimeout(timer);
        timer = setTimeout(() => fail(new Error(`${failure} within ${limitMs / 1_000} s`)), limitMs);
      };
      setDeadline(CONNECT_TIMEOUT_MS, "no connection");
      const lookup: LookupFunction = (hostname, options, callback) => {
        // Without a cache, a retry would time out again. The system resolver has its own timeout.
        if (hosts === UNCACHED_HOSTS) clearTimeout(timer);
        else setDeadline(LOOKUP_TIMEOUT_MS, "no DNS response");
        hosts.lookup(hostname, options, (...response) => {
          if (!hasFailed) setDeadline(CONNECT_TIMEOUT_MS, "no connection");
          callback(...response);
        });
      };
      let session: ClientHttp2Session;
      try {
        session = connect(endpoint, {
          ...tls,
          ...DIALING,
          checkServerIdentity,
          lookup,
          maxSessionMemory: SESSION_MEMORY_MB,
          settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
        });
      } catch (error) {
        clearTimeout(timer); // invalid URL or certificate
        throw error;
      }
      const fail = (error: Error): void => {
        hasFailed = true;
        clearTimeout(timer);
        session.destroy();
        hosts.doubt(new URL(endpoint).hostname);
        const message = `etcd at ${endpoint} cannot be reached: ${reasonOf(error)}`;
        reject(new RpcError(RpcStatus.Unavailable, message, { isWithoutEffect: true, cause: error }));
      };
      session.once("error", fail);
      // In TLS 1.3 the server rejects a client certificate after the handshake, and only the socket reports
      // it.
      session.once("connect", (_session, socket) => {
        socket.once("error", fail);
        // A proxy or a member that is shutting down may keep a watch open but no longer accept pings.
        socket.setKeepAlive(true, PING_INTERVAL_MS);
      });
      session.once("close", () => fail(new Error("the connection was closed"))); // no-op once settled
      // Wait for HTTP/2 settings, because a TCP proxy accepts connections even if its etcd is down.
      session.once("remoteSettings", () => {
        clearTimeout(timer);
        session.off("error", fail);
        session.on("error", () => {}); // each call fails separately, and "close" follows
        session.setLocalWindowSize(WINDOW_BYTES);
        resolve(new Connection(endpoint, session));
      });
    });
  }

  get isUsable(): boolean {
    return !this.#session.closed && !this.#session.destroyed;
  }

  /**
   * Makes a unary call.
   *
   * @throws {RpcError}
   */
  call(method: string, frame: Buffer, token: string, timeoutMs: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const stream = this.#start(method, token, timeoutMs);
      const frames = new FrameReader();
      let response: Buffer | null = null;
      let status: IncomingHttpHeaders | null = null;
      let failure: Error | null = null;
      stream.on("response", (headers) => {
        status = statusIn(headers);
      });
      stream.on("trailers", (headers) => {
        status = headers;
      });
      stream.on("data", (chunk: Buffer) => {
        try {
          response = frames.push(chunk)[0] ?? response;
        } catch (error) {
          stream.destroy(error instanceof Error ? error : new Error(String(error)));
        }
      });
      stream.on("error", (error) => {
        failure = error;
      });
      stream.setTimeout(timeoutMs, () => {
        failure = new RpcError(RpcStatus.DeadlineExceeded, "etcd request timed out");
        stream.close(constants.NGHTTP2_CANCEL);
      });
      stream.on("close", () => {
        const error = errorIn(status, failure, stream.rstCode);
        if (error !== null) reject(error);
        else if (response === null) reject(new RpcError(RpcStatus.Unknown, "etcd sent an empty response"));
        else resolve(response);
      });
      stream.end(frame);
    });
  }

  /**
   * Sends one message and yields the responses until `signal` aborts.
   *
   * @throws {RpcError} if the stream ends for any other reason
   */
  async *stream(
    method: string,
    frame: Buffer,
    token: string,
    signal: AbortSignal,
    { needsLeader = true, onBytes, frames = new FrameReader() }: StreamOptions = {},
  ): AsyncGenerator<readonly Buffer[], void, void> {
    const stream = this.#start(method, token, null, needsLeader);
    const stop = (): void => stream.close(constants.NGHTTP2_CANCEL);
    signal.addEventListener("abort", stop, { once: true });
    let status: IncomingHttpHeaders | null = null;
    let failure: Error | null = null;
    stream.on("response", (headers) => {
      status = statusIn(headers);
    });
    stream.on("trailers", (headers) => {
      status = headers;
    });
    stream.write(frame); // not end(), because etcd would close the watch
    try {
      for await (const chunk of stream) {
        onBytes?.();
        // oxlint-disable-next-line no-unsafe-type-assertion -- a stream without an encoding gives buffers
        const messages = frames.push(chunk as Buffer);
        if (messages.length > 0) yield messages;
      }
    } catch (error) {
      failure = error instanceof Error ? error : new Error(String(error));
    } finally {
      signal.removeEventListener("abort", stop);
      stop();
    }
    if (signal.aborted) return;
    throw (
      errorIn(status, failure, stream.rstCode) ??
      new RpcError(RpcStatus.Unavailable, "etcd closed the stream")
    );
  }

  close(): void {
    this.#session.destroy();
  }

  #start(method: string, token: string, timeoutMs: number | null, needsLeader = true): ClientHttp2Stream {
    const headers: Record<string, string> = {
      ":method": "POST",
      ":path": method,
      "content-type": "application/grpc",
      te: "trailers",
    };
    // Makes a member without a leader fail the call immediately instead of blocking.
    if (needsLeader) headers["hasleader"] = "true";
    if (timeoutMs !== null) headers["grpc-timeout"] = `${timeoutMs}m`;
    if (token !== "") headers["token"] = token;
    const ended = (cause?: unknown): RpcError => {
      const message = `the connection to etcd at ${this.endpoint} is closed`;
      return new RpcError(RpcStatus.Unavailable, message, { isWithoutEffect: true, cause });
    };
    // Node 26 does not throw on a closed session. It returns a failing stream, which would look like a call
    // with an unknown outcome.
    if (!this.isUsable) throw ended();
    try {
      return this.#session.request(headers);
    } catch (error) {
      throw ended(error);
    }
  }

  /**
   * Closes the connection if the peer is silent. Any received bytes count, because on a slow link the ack
   * queues after other data.
   */
  #ping(): void {
    if (!this.isUsable) return;
    const before = this.#session.socket.bytesRead;
    const timer = setTimeout(() => {
      if (this.isUsable && this.#session.socket.bytesRead === before) this.#session.destroy();
    }, PING_TIMEOUT_MS);
    timer.unref();
    this.#session.ping(() => clearTimeout(timer));
  }
}

/** Returns the message, or the short reason of a TLS error, such as `ssl/tls alert bad certificate`. */
function reasonOf(error: Error): string {
  return "reason" in error && typeof error.reason === "string" ? error.reason : error.message;
}

/**
 * Returns the gRPC status in the response headers, or null if it follows in trailers. A proxy without a
 * backend sends an HTTP error page instead.
 */
function statusIn(headers: IncomingHttpHeaders & IncomingHttpStatusHeader): IncomingHttpHeaders | null {
  if (headers["grpc-status"] !== undefined) return headers;
  if (headers[":status"] === 200) return null;
  if (headers[":status"] === 413)
    return {
      "grpc-status": String(RpcStatus.InvalidArgument),
      "grpc-message": "request is too large for a proxy in front of etcd",
    };
  const message = `received a non-gRPC response with HTTP status ${headers[":status"]}`;
  return { "grpc-status": String(RpcStatus.Unavailable), "grpc-message": message };
}

/** Returns the error of a finished call, or null if it succeeded. */
function errorIn(
  status: IncomingHttpHeaders | null,
  failure: Error | null,
  resetCode: number,
): RpcError | null {
  if (status === null) {
    if (failure instanceof RpcError) return failure;
    const isWithoutEffect = resetCode === constants.NGHTTP2_REFUSED_STREAM;
    const message = `lost the connection to etcd: ${failure?.message ?? STATUS_UNREADABLE}`;
    return new RpcError(RpcStatus.Unavailable, message, { isWithoutEffect, cause: failure ?? undefined });
  }
  const code = Number(status["grpc-status"] ?? RpcStatus.Unknown);
  if (code === RpcStatus.Ok) return null;
  return rpcErrorOf(code, unescaped(String(status["grpc-message"] ?? STATUS_UNREADABLE)));
}

/** Decodes `grpc-message`. Proxies may leave a percent sign unescaped. */
function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
