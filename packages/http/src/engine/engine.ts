// Types for HTTP engines. An engine translates between sockets and HttpRequest/HttpResponse, so handlers do
// not depend on the engine.

import type { TlsOptions, TLSSocket } from "node:tls";
import type { HttpHandler } from "@kv/rafthttp/http";
import type { Logger } from "../runtime/logger.ts";
import type { ConnectionLimit } from "./connection-limit.ts";
import type { Http2Transport } from "./kv/http2-preface.ts";

/** Options for opening a listener. */
export interface ListenOptions {
  /** Host name or IP address, without brackets. */
  readonly host: string;
  /** TCP port. 0 picks a free port, which `Listener.url` reports. */
  readonly port: number;
  /** Certificates and client authentication settings, or null for plain HTTP. */
  readonly tls: TlsOptions | null;
  readonly logger: Logger;
  /**
   * Allows further Host names on a loopback address without TLS, where a request for any name but `localhost`, `host`
   * and IP addresses gets 421. `name` is in lower case, without a port. Other listeners accept every name.
   */
  readonly acceptsHost?: ((name: string) => boolean) | undefined;
  /** Connection limit, which may be shared with other listeners. Default: unlimited. */
  readonly limit?: ConnectionLimit;
  /** @internal Serves HTTP/2, including gRPC, with the same handler. Only the kv engine supports it. */
  readonly http2?: Http2Transport;
  /** @internal Returns the reason to close a TLS connection before its first request, or null. */
  readonly rejectionOf?: ((socket: TLSSocket) => string | null) | undefined;
}

/** A listening socket that serves requests. */
export interface Listener extends AsyncDisposable {
  /** The listen URL with the actual port, such as `http://127.0.0.1:2379`. */
  readonly url: string;
  /**
   * Reloads the certificates of a TLS listener. Open connections are not affected. Options that are omitted
   * or `undefined` keep their values, and `requestCert` and `rejectUnauthorized` cannot be changed.
   *
   * @throws if an option is empty or the options do not match, for example halfway through a rotation. The
   *   previous options then stay in use.
   */
  useCertificates(tls: TlsOptions): void;
  /**
   * Stops accepting connections and closes each open one after its next response, so clients fail over without
   * losing a request. Resolves when no connection is left, or after `limitMs`; call `close` next.
   *
   * Optional for custom engines. The listeners of `kvEngine` and `nodeEngine` always have it.
   */
  drain?(limitMs: number): Promise<void>;
  /**
   * Stops listening and closes all connections. Idle connections close immediately and streams are aborted. A
   * connection with a pending response closes after sending it, or after `graceMs` (default: 2 s).
   * Idempotent.
   */
  close(graceMs?: number): Promise<void>;
}

/**
 * Opens a listener for a handler and resolves when it accepts connections.
 *
 * Rejects with the system error if the address cannot be bound, and with a `TypeError` if the TLS options are
 * invalid.
 */
export type Engine<L extends Listener = Listener> = (
  handler: HttpHandler,
  options: ListenOptions,
) => Promise<L>;
