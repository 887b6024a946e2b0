// A client transport built on node:http. The default transport, undici, takes about ten times as long to
// load, which would dominate kvctl's startup time.

import type { Agent } from "node:http";
import type { Socket } from "node:net";
import type { SecureContextOptions } from "node:tls";
import { isAbridged, normalizePem } from "@kv/client/internal";
import type { TlsOptions, Transport, TransportRequest, TransportResponse } from "@kv/client";
import { trustSystemCas } from "@kv/shared/system-ca";
import { PROBE_INTERVAL_MS, enableKeepAlive } from "@kv/shared/tcp-keepalive";
import { LONGEST_TIMER_MS } from "@kv/shared/timer";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import type { ProxySettings } from "../flags/global-flags.ts";
import { proxyFor } from "./http-proxy.ts";

/**
 * Per-address connect timeouts for the first and second attempts. A lost SYN is retransmitted after one
 * second.
 */
const ATTEMPT_MS = 500;
const RETRY_ATTEMPT_MS = 2_500;

/** The TLS alerts with which a server rejects a client certificate. It has not read the request then. */
const CERTIFICATE_ALERT = /alert (?:bad certificate|certificate|unknown ca)/;

export interface TlsFiles extends TlsOptions {
  /** Returns the files if they have changed and are valid, and otherwise null. */
  readonly reread: () => TlsFiles | null;
}

export class HttpTransport implements Transport {
  readonly reportsSending = true;
  /** The cluster ID that each endpoint reported last. */
  readonly clusterIds: Map<string, string> = new Map();
  /** Called if a response repeats the outcome of a write without its values. */
  onAbridged: (() => void) | null = null;
  #tls: TlsFiles | null;
  /** Counts the changes of the TLS files. Requests on the previous agents continue. */
  #tlsVersion = 0;
  readonly #proxy: ProxySettings | null;
  readonly #dialTimeoutMs: number;
  /** Agents by scheme and proxy. They are created lazily, because loading TLS doubles the startup cost. */
  readonly #agents = new Map<string, Agent>();

  /**
   * `dialTimeoutMs` limits connecting, for requests without a timeout of their own. 0 uses the OS default.
   */
  constructor(tls: TlsFiles | null, proxy: ProxySettings | null, dialTimeoutMs: number = 0) {
    this.#tls = tls;
    this.#proxy = proxy;
    this.#dialTimeoutMs = dialTimeoutMs;
  }

  /**
   * Sends a request. If either side may have rejected a certificate, rereads the TLS files. If they have changed,
   * repeats the request, unless the server may have applied it.
   */
  async send(request: TransportRequest): Promise<TransportResponse> {
    const tls = this.#tls;
    if (tls === null || !request.endpoint.startsWith("https:")) return this.#dialAndSend(request);
    let isSent = false;
    const onSending = (): void => {
      isSent = true;
      request.onSending?.();
    };
    try {
      const response = await this.#dialAndSend({ ...request, onSending });
      // The certificate may also name the user.
      if (response.status !== 401 || !this.#maybeReplaceTls(tls)) return response;
      for await (const _ of response.body);
    } catch (error) {
      // A Node.js server rejects a certificate by closing the connection, so any failure after connecting counts.
      if (request.signal.aborted || isDialError(error) || !this.#maybeReplaceTls(tls)) throw error;
      if (isSent && request.method !== "GET" && !CERTIFICATE_ALERT.test(String(error))) throw error;
    }
    return this.#dialAndSend(request);
  }

  /** Returns whether there are newer files than `used`. */
  #maybeReplaceTls(used: TlsFiles): boolean {
    if (this.#tls !== used) return true;
    const latest = used.reread();
    if (latest === null) return false;
    this.#tls = latest;
    this.#tlsVersion++;
    return true;
  }

  /**
   * Sends a request, retrying with a longer connect timeout if necessary.
   *
   * If a name has several addresses, Node.js tries each one briefly and never returns to it. A distant server
   * would be unreachable if its name also had a dead address, such as IPv6 on an IPv4-only network. The retry
   * is safe because nothing has been sent.
   */
  async #dialAndSend(request: TransportRequest): Promise<TransportResponse> {
    try {
      return await this.#send(request, false);
    } catch (error) {
      if (!hasAttemptTimedOut(error) || request.signal.aborted) throw error;
      return this.#send(request, true);
    }
  }

  #send(request: TransportRequest, isRetry: boolean): Promise<TransportResponse> {
    const { endpoint, path, method, headers, body, signal, onSending } = request;
    return new Promise((resolve, reject) => {
      const isTls = endpoint.startsWith("https:");
      const module = isTls ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
      const length = body === null ? {} : { "content-length": Buffer.byteLength(body) };
      const options = {
        agent: this.#agentFor(endpoint, isTls, isRetry),
        method,
        headers: { ...headers, ...length },
        signal,
      };
      const sent = module.request(endpoint + path, options, (response) => {
        const header = (name: string): string | null => {
          const value = response.headers[name];
          return (Array.isArray(value) ? value[0] : value) ?? null;
        };
        const clusterId = header("x-etcd-cluster-id");
        if (clusterId !== null) this.clusterIds.set(endpoint, clusterId);
        if (isAbridged({ header })) this.onAbridged?.();
        resolve({ status: response.statusCode ?? 0, header, body: response });
      });
      sent.once("socket", (socket) => {
        // If a request is aborted just as its response ends, Node.js removes its own listener before the socket
        // emits the abort error. Every other error also reaches the request or its response.
        if (!socket.listeners("error").includes(ignoreLateAbort)) socket.on("error", ignoreLateAbort);
        if (socket.connecting && this.#dialTimeoutMs > 0) {
          const abortDial = (): void => {
            if (socket.connecting) sent.destroy(dialTimeout(endpoint));
          };
          // After the process stalls, timers run before I/O. Wait for the poll phase, in case the socket has
          // connected.
          const atTimeout = (): void => void setImmediate(() => setImmediate(abortDial));
          const late = setTimeout(atTimeout, Math.min(this.#dialTimeoutMs, LONGEST_TIMER_MS));
          for (const event of ["connect", "close"]) socket.once(event, () => clearTimeout(late));
        }
        const sending = (): void => {
          enableKeepAlive(socket);
          onSending?.();
        };
        // Until the socket is connected, the request is only buffered in this process.
        if (isTls && !isSecured(socket)) socket.once("secureConnect", sending);
        else if (socket.connecting) socket.once("connect", sending);
        else sending();
      });
      sent.on("error", reject);
      sent.end(body ?? undefined);
    });
  }

  close(): Promise<void> {
    for (const agent of this.#agents.values()) agent.destroy();
    return Promise.resolve();
  }

  #agentFor(endpoint: string, isTls: boolean, isRetry: boolean): Agent {
    const proxy = this.#proxy === null ? null : proxyFor(endpoint, this.#proxy);
    const kind = `${isTls ? `tls ${this.#tlsVersion}` : "plain"} ${isRetry ? "patient" : ""} ${proxy ?? ""}`;
    let agent = this.#agents.get(kind);
    if (agent === undefined) {
      const options = {
        keepAlive: true,
        keepAliveMsecs: PROBE_INTERVAL_MS,
        autoSelectFamilyAttemptTimeout: isRetry ? RETRY_ATTEMPT_MS : ATTEMPT_MS,
        ...(proxy === null ? {} : { proxyEnv: { HTTP_PROXY: proxy, HTTPS_PROXY: proxy } }),
      };
      if (isTls) {
        // Decide here rather than from the configured endpoints: an http endpoint may advertise https
        // members.
        if (this.#tls?.ca === undefined) trustSystemCas();
        const { Agent: TlsAgent } = process.getBuiltinModule("node:https");
        agent = new TlsAgent({
          ...options,
          checkServerIdentity,
          ...(this.#tls === null ? {} : secureContextOptions(this.#tls)),
        });
      } else agent = new (process.getBuiltinModule("node:http").Agent)(options);
      this.#agents.set(kind, agent);
    }
    return agent;
  }
}

function ignoreLateAbort(): void {}

function isDialError(error: unknown): boolean {
  return (
    error instanceof AggregateError ||
    ["connect", "getaddrinfo"].includes(Reflect.get(Object(error), "syscall"))
  );
}

/** Reports whether any address of a multi-address name timed out. */
function hasAttemptTimedOut(error: unknown): boolean {
  return (
    error instanceof AggregateError &&
    error.errors.some((one) => one instanceof Error && Reflect.get(one, "code") === "ETIMEDOUT")
  );
}

/** Creates the error that the OS would report after its own two-minute connect timeout. */
function dialTimeout(endpoint: string): Error {
  const message = `connect ETIMEDOUT ${endpoint.replace(/^.*:\/\//, "")}`;
  return Object.assign(new Error(message), { code: "ETIMEDOUT", syscall: "connect" });
}

/** Reports whether the TLS handshake is complete, as it is on a reused connection. */
function isSecured(socket: Socket): boolean {
  return "getCipher" in socket && !("secureConnecting" in socket && socket.secureConnecting === true);
}

/** Converts TLS options for node:tls. As in etcdctl, an intermediate CA is accepted as a trust anchor. */
export function secureContextOptions({ ca, cert, key }: TlsOptions): SecureContextOptions {
  return {
    ...(ca === undefined ? {} : { ca: Buffer.from(normalizePem(ca)), allowPartialTrustChain: true }),
    ...(cert === undefined ? {} : { cert: Buffer.from(normalizePem(cert)) }),
    ...(key === undefined ? {} : { key: Buffer.from(key) }),
  };
}
