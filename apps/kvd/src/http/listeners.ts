// Manages the listening sockets. A member opens them before it starts, so that a port conflict is detected
// before anything is written to disk. Requests that arrive in the meantime wait.

import type { TlsOptions } from "node:tls";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { kvEngine, nodeEngine } from "@kv/server";
import type { ConnectionLimit, Engine, Listener, ListenOptions } from "@kv/server";
import { hasHost } from "@kv/server/internal/member";
import { addressOf } from "../config/listen-url.ts";
import type { Address } from "../config/listen-url.ts";
import type { EngineName } from "../config/types.ts";
import { KvdError } from "../errors.ts";
import type { Logger } from "../log/logger.ts";
import { reasonOf } from "../log/format-error.ts";
import { isSystemError, systemErrorReason } from "../log/system-error.ts";
import type { SystemError } from "../log/system-error.ts";
import { isSecure } from "../tls/load.ts";
import { addressToListenOn, ANY_IPV4, LOCALHOST, LOOPBACK_IPV6 } from "./listen-addresses.ts";

const ENGINES = { kv: kvEngine, node: nodeEngine } as const satisfies Readonly<Record<EngineName, Engine>>;

/** A placeholder for a handler that does not exist yet. */
export interface LateHandler {
  readonly handle: HttpHandler;
  /** Sends all waiting and future requests to `handler`. */
  serve(handler: HttpHandler): void;
}

/** Creates a handler that holds requests until `serve` is called. `respondEarly` may serve them first. */
export function lateHandler(
  respondEarly: (request: HttpRequest) => ReturnType<HttpHandler> | null = () => null,
): LateHandler {
  const ready = Promise.withResolvers<HttpHandler>();
  const whenReady = async (request: HttpRequest): Promise<HttpResponse> => (await ready.promise)(request);
  let current: HttpHandler = (request) => respondEarly(request) ?? whenReady(request);
  return {
    handle: (request) => current(request),
    serve(handler) {
      current = handler;
      ready.resolve(handler);
    },
  };
}

/** The peer listeners or the client listeners of a process. */
export class Listeners {
  readonly #kind: string;
  readonly #engine: Engine;
  readonly #logger: Logger;
  readonly #shared: Pick<ListenOptions, "limit" | "http2" | "rejectionOf" | "acceptsHost">;
  readonly #open: { readonly url: string; readonly listener: Listener }[] = [];

  /** `kind` names the listeners in the log: `peers` or `client requests`. They share `limit`. */
  constructor(
    kind: string,
    engine: EngineName,
    deps: { readonly limit: ConnectionLimit; readonly logger: Logger } & Pick<
      ListenOptions,
      "http2" | "rejectionOf" | "acceptsHost"
    >,
  ) {
    this.#shared = deps;
    this.#kind = kind;
    this.#engine = ENGINES[engine];
    this.#logger = deps.logger;
  }

  /**
   * Listens on `urls` in order, using `tls` for https. After a failure, earlier listeners stay open until
   * `close`.
   *
   * @throws {KvdError} `E_LISTEN`, `E_TLS`
   */
  async listen(urls: readonly string[], handler: HttpHandler, tls: TlsOptions | null = null): Promise<void> {
    for (const url of urls) {
      const { host, port } = addressOf(url);
      const urlTls = isSecure(url) ? tls : null;
      if (isSecure(url) && urlTls === null)
        throw new KvdError("E_TLS", "https URL has no certificate", {
          fields: { code: "tls-cert-required", url },
        });
      const acceptsHost = (name: string): boolean =>
        hasHost([url], name) || this.#shared.acceptsHost?.(name) === true;
      const open = async (at: Address): Promise<Listener> => {
        const options = { ...this.#shared, ...at, tls: urlTls, acceptsHost, logger: this.#logger };
        const listener = await this.#engine(handler, options);
        this.#open.push({ url, listener });
        return listener;
      };
      try {
        const address = await addressToListenOn(host);
        const first = await open({ host: address, port });
        // This usually comes from an unset variable in a script.
        if (port === 0)
          this.#logger.warn("listen URL has port 0; the port changes at each start", {
            code: "listen-port-ephemeral",
            url,
            port: portOf(first),
          });
        if (host === "")
          this.#logger.warn("listen URL has no host; listening on all addresses", {
            code: "listen-host-empty",
            url,
          });
        if (resolvesToLoopback(host, address)) {
          this.#logger.warn("listen host resolves to loopback; other machines cannot connect", {
            code: "listen-host-loopback",
            url,
            address,
          });
        }
        if (host === LOCALHOST) await this.#listenOnIpv6(portOf(first), open);
      } catch (error) {
        throw isSystemError(error) ? listenError(host, error) : error;
      }
      this.#logger.info(`listening for ${this.#kind} on ${url}`);
    }
  }

  /** Uses `tls` for new connections. */
  useCertificates(tls: TlsOptions): void {
    for (const { url, listener } of this.#open) if (isSecure(url)) listener.useCertificates(tls);
  }

  /** Also listens on ::1 if the machine has it, because clients may resolve `localhost` to either address. */
  async #listenOnIpv6(port: number, open: (at: Address) => Promise<Listener>): Promise<void> {
    try {
      await open({ host: LOOPBACK_IPV6, port });
    } catch (error) {
      if (!isSystemError(error)) throw error;
      if (error.code === "EADDRNOTAVAIL" || error.code === "EAFNOSUPPORT") return;
      this.#logger.warn("cannot listen on the IPv6 address of localhost", {
        code: "listen-ipv6-failed",
        address: `[${LOOPBACK_IPV6}]:${port}`,
        reason: reasonOf(error),
      });
    }
  }

  /** Logs etcd's "stopping listening" lines after a failed start. */
  logStopping(): void {
    for (const url of new Set(this.#open.map((entry) => entry.url)))
      this.#logger.info(`stopping listening for ${this.#kind} on ${url}`);
  }

  /** Asks clients to reconnect elsewhere, and waits up to `limitMs` for them to do so. */
  async drain(limitMs: number): Promise<void> {
    await Promise.all(this.#open.map(async ({ listener }) => listener.drain?.(limitMs)));
  }

  /** Closes the sockets and connections. Responses in progress get up to `graceMs` to finish. */
  async close(graceMs?: number): Promise<void> {
    await Promise.all(this.#open.map(({ listener }) => listener.close(graceMs)));
  }
}

/**
 * Reports whether a host name other than localhost resolved to loopback. Debian maps its own name to
 * 127.0.1.1.
 */
function resolvesToLoopback(host: string, address: string): boolean {
  return host !== LOCALHOST && host !== address && (address.startsWith("127.") || address === LOOPBACK_IPV6);
}

function portOf(listener: Listener): number {
  return addressOf(listener.url).port;
}

function listenError(host: string, error: SystemError): KvdError {
  const reason = systemErrorReason(error);
  const message =
    error.syscall === "listen" ? ` ${hostPort(host, error)}: bind: ${reason}` : `: lookup ${host}: ${reason}`;
  return new KvdError("E_LISTEN", `listen tcp${message}`, {
    fields: { code: "listen-failed" },
    cause: error,
  });
}

/** Formats the resolved address, such as `127.0.0.1:2379`. A wildcard host is kept as it was given. */
function hostPort(host: string, error: Error): string {
  const port = "port" in error ? String(error.port) : "";
  if (host === ANY_IPV4 || host === "") return `${host}:${port}`;
  const address = "address" in error ? String(error.address) : "";
  return `${address.includes(":") ? `[${address}]` : address}:${port}`;
}
