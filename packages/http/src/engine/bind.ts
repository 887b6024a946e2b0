// Opens listening sockets, reloads their certificates and closes them. Shared by both engines.

import { once } from "node:events";
import { Server, Socket } from "node:net";
import type { Duplex } from "node:stream";
import { Server as TlsServer } from "node:tls";
import type { TlsOptions } from "node:tls";
import { enableKeepAlive } from "@kv/shared/tcp-keepalive";
import type { Listener, ListenOptions } from "./engine.ts";
import { BACKLOG, CLOSE_GRACE_MS } from "./limits.ts";
import { changedTls, checkTls, tlsWarnings } from "./tls-options.ts";
import { logHandshakeFailures } from "./tls-errors.ts";

/** A connection that closes within this time never gets TCP keepalive. */
const SHORT_CONNECTION_MS = 100;

/** How an engine closes its connections after the listener has stopped accepting new ones. */
export interface Shutdown {
  /** Closes each connection after its next response. Resolves when none is left, or after `limitMs`. */
  drain(limitMs: number): Promise<void>;
  /** Closes all connections, after their pending responses or `graceMs`. Called only once. */
  close(graceMs: number): Promise<void>;
}

/**
 * Starts listening. Later socket errors are logged.
 *
 * Rejects with the system error if the address cannot be bound, and with a `TypeError` if the TLS options are
 * invalid.
 */
export async function bind(
  server: Server,
  options: ListenOptions,
  shutdown: Shutdown,
): Promise<Required<Listener>> {
  const { logger } = options;
  // `setSecureContext` resets omitted options, so without these a reload would use the default trust store.
  let tls = options.tls && { ...options.tls };
  const warnOfWeakTls = (next: TlsOptions, logged: readonly string[] = []): void => {
    for (const detail of tlsWarnings(next))
      if (!logged.includes(detail))
        logger.warn("weak TLS client authentication", { code: "tls-weak-client-auth", detail });
  };
  if (tls !== null) {
    checkTls(tls);
    logHandshakeFailures(server, logger, options.rejectionOf);
    warnOfWeakTls(tls);
  }
  options.limit?.add(server);
  server.prependListener("connection", probeIfLongLived);
  await once(server.listen({ host: options.host, port: options.port, backlog: BACKLOG }), "listening");
  server.on("error", (error) =>
    logger.error("listener failed", { code: "listener-failed", error: String(error) }),
  );

  let closed: Promise<void> | null = null;
  const close = async (graceMs: number): Promise<void> => {
    const stopped = new Promise((resolve) => server.close(resolve));
    await shutdown.close(graceMs);
    await stopped;
  };
  return {
    url: urlOf(server, options),
    useCertificates(change) {
      if (!(server instanceof TlsServer) || tls === null)
        throw new Error("a listener without TLS has no certificates");
      const next = changedTls(tls, change);
      server.setSecureContext(next);
      warnOfWeakTls(next, tlsWarnings(tls));
      tls = next;
    },
    async drain(limitMs) {
      await socketsRead();
      // Close the port first, or disconnected clients would reconnect here. Bypass http.Server.close, which
      // closes idle connections while their clients may be sending.
      Server.prototype.close.call(server);
      await shutdown.drain(limitMs);
      await socketsRead();
    },
    close: (graceMs = CLOSE_GRACE_MS) => (closed ??= close(graceMs)),
    [Symbol.asyncDispose]: () => (closed ??= close(CLOSE_GRACE_MS)),
  };
}

/**
 * Resolves right after the event loop has polled all sockets. Closing a listener at that point does not drop
 * a connection or request that the kernel has already accepted, whose client would never learn the outcome.
 */
export function socketsRead(): Promise<void> {
  return new Promise((resolve) => {
    // The first immediate may follow a poll phase that ran long ago.
    setImmediate(() => setImmediate(resolve));
  });
}

/** Enables TCP keepalive, so that watches are closed if the client's host disappears. */
export function probeWhenIdle(socket: Duplex): void {
  if (!(socket instanceof Socket)) return; // a server accepts any duplex stream as a connection
  enableKeepAlive(socket);
}

/** Enables TCP keepalive after a delay, so that short-lived connections skip its four system calls. */
function probeIfLongLived(socket: Duplex): void {
  const timer = setTimeout(probeWhenIdle, SHORT_CONNECTION_MS, socket).unref();
  socket.on("close", () => clearTimeout(timer));
}

function urlOf(server: Server, options: ListenOptions): string {
  const address = server.address();
  const port = typeof address === "object" && address !== null ? address.port : options.port;
  const host = options.host.includes(":") ? `[${options.host}]` : options.host;
  return `${options.tls === null ? "http" : "https"}://${host}:${port}`;
}
