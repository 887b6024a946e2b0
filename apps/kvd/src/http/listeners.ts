// The listening sockets of a process. They are opened before the member starts, so that a port that
// is taken is noticed before anything is written; requests that come in before the member serves wait
// for it.

import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import type { TlsOptions } from "node:tls";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { kvEngine, nodeEngine } from "@kv/server";
import type { ConnectionLimit, Engine, Listener } from "@kv/server";
import { addressOf } from "./address.ts";
import type { Address } from "./address.ts";
import { KvdError } from "./errors.ts";
import type { Logger } from "./logger.ts";
import { reasonOf } from "./reasons.ts";
import { isSystemError, systemErrorReason } from "./system-error.ts";
import type { SystemError } from "./system-error.ts";
import { isSecure } from "./tls.ts";

/** The engines by the names of --http-engine. */
const ENGINES = { kv: kvEngine, node: nodeEngine } as const satisfies Readonly<Record<string, Engine>>;

/** A value of --http-engine. */
export type EngineName = keyof typeof ENGINES;

const LOCALHOST = "localhost";
const LOOPBACK_IPV4 = "127.0.0.1";
const LOOPBACK_IPV6 = "::1";
const ANY_IPV4 = "0.0.0.0";
const PORT_MAX = 65_535;

/** A handler whose real one comes later. */
export interface LateHandler {
  readonly handle: HttpHandler;
  /** From here on requests go to `handler`, those that waited first. */
  serve(handler: HttpHandler): void;
}

/** Makes a handler that lets requests wait until `serve` is called, except for those paths that have an answer already. */
export function lateHandler(meanwhile: ReadonlyMap<string, HttpResponse> = new Map()): LateHandler {
  const arrival = Promise.withResolvers<HttpHandler>();
  const later = async (request: HttpRequest): Promise<HttpResponse> => (await arrival.promise)(request);
  let current: HttpHandler = (request) => meanwhile.get(request.path) ?? later(request);
  return {
    handle: (request) => current(request),
    serve(handler) {
      current = handler;
      arrival.resolve(handler);
    },
  };
}

/** Open sockets of one kind. */
export class Listeners {
  readonly #kind: string;
  readonly #engine: Engine;
  readonly #logger: Logger;
  readonly #limit: ConnectionLimit;
  readonly #open: { readonly url: string; readonly listener: Listener }[] = [];

  /** `kind` is how the log calls them: `peers`, `client requests`; `limit` is of the connections to all of them. */
  constructor(
    kind: string,
    engine: EngineName,
    deps: { readonly limit: ConnectionLimit; readonly logger: Logger },
  ) {
    const { logger } = deps;
    this.#limit = deps.limit;
    this.#kind = kind;
    this.#engine = ENGINES[engine];
    this.#logger = logger;
  }

  /**
   * Listens on all `urls`, in order; on https ones with `tls`. What was opened before a failure stays open until `close`.
   *
   * @throws {KvdError} `E_LISTEN`, `E_TLS`
   */
  async listen(urls: readonly string[], handler: HttpHandler, tls: TlsOptions | null = null): Promise<void> {
    for (const url of urls) {
      const { host, port } = addressOf(url);
      if (port > PORT_MAX) throw new KvdError("E_LISTEN", `listen tcp: address ${port}: invalid port`);
      const own = isSecure(url) ? tls : null;
      if (isSecure(url) && own === null) throw new KvdError("E_TLS", `there is no certificate for ${url}`);
      const open = async (at: Address): Promise<Listener> => {
        const listener = await this.#engine(handler, {
          ...at,
          tls: own,
          logger: this.#logger,
          limit: this.#limit,
        });
        this.#open.push({ url, listener });
        return listener;
      };
      try {
        const address = await addressToListenOn(host);
        const first = await open({ host: address, port });
        // Most often a variable of a script that is not set.
        if (port === 0)
          this.#logger.warn(`${url} names no port: it is ${portOf(first)} until the next start`);
        if (host === "")
          this.#logger.warn(
            `${url} names no host: it is open to everybody who reaches any address of this machine. Is a variable empty? ${ANY_IPV4} says that it is meant`,
          );
        if (isOnlyHere(host, address)) {
          this.#logger.warn(
            `${url} is ${address} on this machine, as its /etc/hosts or the DNS has it: no other one reaches it there. Listen on the address that others find, or on ${ANY_IPV4}`,
          );
        }
        if (host === LOCALHOST) await this.#listenOnIpv6(portOf(first), open);
      } catch (error) {
        throw isSystemError(error) ? listenError(host, error) : error;
      }
      this.#logger.info(`listening for ${this.#kind} on ${url}`);
    }
  }

  /** Shows other certificates to who connects from now on. */
  useCertificates(tls: TlsOptions): void {
    for (const { url, listener } of this.#open) if (isSecure(url)) listener.useCertificates(tls);
  }

  /** Clients look for `localhost` at both of its addresses; a machine need not have the second. */
  async #listenOnIpv6(port: number, open: (at: Address) => Promise<Listener>): Promise<void> {
    try {
      await open({ host: LOOPBACK_IPV6, port });
    } catch (error) {
      if (!isSystemError(error)) throw error;
      if (error.code === "EADDRNOTAVAIL" || error.code === "EAFNOSUPPORT") return;
      const where = `[${LOOPBACK_IPV6}]:${port}`;
      const reason = reasonOf(error);
      this.#logger.warn(`clients that look for localhost at ${where} do not reach this server: ${reason}`);
    }
  }

  /** Says that the sockets are given up; for a start that failed. */
  announceClose(): void {
    for (const url of new Set(this.#open.map((one) => one.url)))
      this.#logger.info(`stopping listening for ${this.#kind} on ${url}`);
  }

  /** Sends clients elsewhere, for as long as they may take. */
  async drain(limitMs: number): Promise<void> {
    await Promise.all(this.#open.map(({ listener }) => listener.drain(limitMs)));
  }

  /** Closes sockets and connections; those with an answer on its way after `graceMs` at the latest. */
  async close(graceMs?: number): Promise<void> {
    await Promise.all(this.#open.map(({ listener }) => listener.close(graceMs)));
  }
}

/** As Go chooses: of a name the first IPv4 address, if it has one; and 0.0.0.0 takes in IPv6. */
async function addressToListenOn(host: string): Promise<string> {
  if (host === LOCALHOST) return LOOPBACK_IPV4;
  if (host === "" || host === ANY_IPV4) return "";
  if (isIP(host) !== 0) return host;
  const found = await lookup(host, { all: true });
  return (found.find(({ family }) => family === 4) ?? found[0])?.address ?? host;
}

/** Whether a name that others may know leads to this machine alone: Debian gives its own name the address 127.0.1.1. */
function isOnlyHere(host: string, address: string): boolean {
  return host !== LOCALHOST && host !== address && (address.startsWith("127.") || address === LOOPBACK_IPV6);
}

function portOf(listener: Listener): number {
  return addressOf(listener.url).port;
}

function listenError(host: string, error: SystemError): KvdError {
  const reason = systemErrorReason(error);
  const message =
    error.syscall === "listen"
      ? ` ${authority(host, error)}: bind: ${reason}`
      : `: lookup ${host}: ${reason}`;
  return new KvdError("E_LISTEN", `listen tcp${message}`, { cause: error });
}

/** The address as it was resolved: `127.0.0.1:2379`; that of all interfaces as it was given. */
function authority(host: string, error: Error): string {
  const port = "port" in error ? String(error.port) : "";
  if (host === ANY_IPV4 || host === "") return `${host}:${port}`;
  const address = "address" in error ? String(error.address) : "";
  return `${address.includes(":") ? `[${address}]` : address}:${port}`;
}
