// The client's transport on Node's own HTTP client. Its default, undici, takes about ten times as long to
// load as this, and a command line is judged by its start.

import type { Agent } from "node:http";
import type { Socket } from "node:net";
import { checkIdentity } from "@kv/client";
import type { TlsOptions, Transport, TransportRequest, TransportResponse } from "@kv/client";
import type { ProxySettings } from "./globals.ts";
import { proxyFor } from "./proxy.ts";
import { trustSystem } from "./system-authorities.ts";

/**
 * Silence after which a server is probed, and again and again: a watch learns so that its server's machine has been started anew.
 * An outage of less than five minutes ends none.
 */
const PROBE_INTERVAL_MS = 30_000;
const PROBES_MAX = 9;

/** Older releases of Node take no interval and no number, and give a connection up ten seconds after its first probe. */
const FIRST_PROBE_MS = 290_000;

/** For one address of several, and in a second round. A lost packet is sent again after a second. */
const ATTEMPT_MS = 500;
const PATIENT_ATTEMPT_MS = 2_500;

/** Sends requests over kept-alive connections. */
export class HttpTransport implements Transport {
  readonly tellsSending = true;
  readonly #tls: TlsOptions | null;
  readonly #proxy: ProxySettings | null;
  readonly #dialTimeoutMs: number;
  /** By scheme and proxy, made when needed: loading TLS costs as much as all the rest. */
  readonly #agents = new Map<string, Agent>();

  /** `dialTimeoutMs` is for requests that may wait without an end; 0: connecting takes as long as the system lets it. */
  constructor(tls: TlsOptions | null, proxy: ProxySettings | null, dialTimeoutMs: number = 0) {
    this.#tls = tls;
    this.#proxy = proxy;
    this.#dialTimeoutMs = dialTimeoutMs;
  }

  /**
   * Node gives an address of a name that has several a moment, then it goes on to the next one and does not come back. A server
   * on another continent would be out of reach by its name as soon as that has an address which leads nowhere, say of IPv6
   * where there is none. So when all have failed, and one was given up, each gets time enough: nothing was sent yet.
   */
  async send(request: TransportRequest): Promise<TransportResponse> {
    try {
      return await this.#send(request, false);
    } catch (error) {
      if (!hasGivenUp(error) || request.signal.aborted) throw error;
      return this.#send(request, true);
    }
  }

  #send(request: TransportRequest, isPatient: boolean): Promise<TransportResponse> {
    const { endpoint, path, method, headers, body, signal, onSending } = request;
    return new Promise((resolve, reject) => {
      const isTls = endpoint.startsWith("https:");
      const module = isTls ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
      const length = body === null ? {} : { "content-length": Buffer.byteLength(body) };
      const options = {
        agent: this.#agentFor(endpoint, isTls, isPatient),
        method,
        headers: { ...headers, ...length },
        signal,
      };
      const sent = module.request(endpoint + path, options, (response) => {
        const header = (name: string): string | null => {
          const value = response.headers[name];
          return (Array.isArray(value) ? value[0] : value) ?? null;
        };
        resolve({ status: response.statusCode ?? 0, header, body: response });
      });
      sent.once("socket", (socket) => {
        if (socket.connecting && this.#dialTimeoutMs > 0) {
          const giveUp = (): void => {
            if (socket.connecting) sent.destroy(dialTimeout(endpoint));
          };
          // Behind a standstill of this process timers come first, and a connection that is there would count as none.
          const atTimeout = (): void => void setImmediate(() => setImmediate(giveUp));
          const late = setTimeout(atTimeout, Math.min(this.#dialTimeoutMs, LONGEST_TIMER_MS));
          for (const event of ["connect", "close"]) socket.once(event, () => clearTimeout(late));
        }
        const sending = (): void => {
          probeWhenIdle(socket);
          onSending?.();
        };
        // What is written before the connection is there waits in this process.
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

  #agentFor(endpoint: string, isTls: boolean, isPatient: boolean): Agent {
    const proxy = this.#proxy === null ? null : proxyFor(endpoint, this.#proxy);
    const kind = `${isTls ? "tls" : "plain"} ${isPatient ? "patient" : ""} ${proxy ?? ""}`;
    let agent = this.#agents.get(kind);
    if (agent === undefined) {
      const options = {
        keepAlive: true,
        keepAliveMsecs: FIRST_PROBE_MS,
        autoSelectFamilyAttemptTimeout: isPatient ? PATIENT_ATTEMPT_MS : ATTEMPT_MS,
        ...(proxy === null ? {} : { proxyEnv: { HTTP_PROXY: proxy, HTTPS_PROXY: proxy } }),
      };
      if (isTls) {
        // Not by the endpoints that were named: one with http may lead to members that advertise https.
        if (this.#tls?.ca === undefined) trustSystem();
        const { Agent: TlsAgent } = process.getBuiltinModule("node:https");
        agent = new TlsAgent({
          ...options,
          checkServerIdentity: checkIdentity,
          ...(this.#tls === null ? {} : secureContextOptions(this.#tls)),
        });
      } else agent = new (process.getBuiltinModule("node:http").Agent)(options);
      this.#agents.set(kind, agent);
    }
    return agent;
  }
}

/** Node takes a longer one for a millisecond. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** The errors of all addresses of a name come together. */
function hasGivenUp(error: unknown): boolean {
  return (
    error instanceof AggregateError &&
    error.errors.some((one) => one instanceof Error && Reflect.get(one, "code") === "ETIMEDOUT")
  );
}

/** As the system words it, which takes two minutes. */
function dialTimeout(endpoint: string): Error {
  const message = `connect ETIMEDOUT ${endpoint.replace(/^.*:\/\//, "")}`;
  return Object.assign(new Error(message), { code: "ETIMEDOUT", syscall: "connect" });
}

/** A socket, as newer releases of Node have it. */
interface Probing {
  readonly setKeepAlive: (isOn: boolean, firstMs: number, intervalMs: number, count: number) => unknown;
}

function probeWhenIdle(socket: Probing): void {
  if (socket.setKeepAlive.length >= 4)
    socket.setKeepAlive(true, PROBE_INTERVAL_MS, PROBE_INTERVAL_MS, PROBES_MAX);
}

/** Whether the handshake is over, as on a connection that is used again. */
function isSecured(socket: Socket): boolean {
  return "getCipher" in socket && !("secureConnecting" in socket && socket.secureConnecting === true);
}

/** As node:tls takes them. An authority that another one has signed counts by itself, as with etcdctl. */
export function secureContextOptions({ ca, cert, key }: TlsOptions): {
  ca?: Buffer;
  allowPartialTrustChain?: boolean;
  cert?: Buffer;
  key?: Buffer;
} {
  return {
    ...(ca === undefined ? {} : { ca: withLineEnds(ca), allowPartialTrustChain: true }),
    ...(cert === undefined ? {} : { cert: withLineEnds(cert) }),
    ...(key === undefined ? {} : { key: Buffer.from(key) }),
  };
}

/** `cat` joins files that lack their last line end, as Vault's do, and OpenSSL reads no further than to that place. */
function withLineEnds(pem: string | Uint8Array): Buffer {
  return Buffer.from(Buffer.from(pem).toString().replaceAll("----------BEGIN", "-----\n-----BEGIN"));
}
