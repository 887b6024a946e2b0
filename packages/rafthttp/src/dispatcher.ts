// The HTTP client for peers. It uses HTTP/1.1 with keep-alive and no pipelining, and closes an idle
// connection before the peer's 5 s idle timeout does.

import { TLSSocket, type ConnectionOptions } from "node:tls";
import { enableKeepAlive } from "@kv/shared/tcp-keepalive";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import { Agent, buildConnector } from "undici";
import { systemHosts } from "./dns-cache.ts";

/**
 * TLS settings for https peers. `cert` and `key` are the client certificate; `ca` replaces Node's default
 * CAs.
 */
export type PeerTls = Pick<ConnectionOptions, "ca" | "cert" | "key" | "minVersion" | "passphrase">;

/**
 * TLS settings, or a function that returns them for each new connection, which allows certificate rotation.
 */
export type PeerTlsSource = PeerTls | (() => PeerTls);

/** The settings that kvd passes. The addition is not part of the public API. */
interface RestrictedTls extends PeerTls {
  /** Returns the reason to close a connection after its handshake, or null. */
  readonly rejectionOf?: (socket: TLSSocket) => string | null;
}

// Well below 5 s, because undici checks these timers only about twice a second.
const KEEP_ALIVE_MS = 3_000;

/**
 * The TLS handshake timeout, counted from the TCP connect. The peer's kernel accepts a connection by itself,
 * but the handshake needs its process, which can be slow on a starting or busy machine; early retries would
 * add to the load. etcd waits 10 s, but a stream times out after 5 s of silence anyway.
 */
const HANDSHAKE_TIMEOUT_MS = 5_000;

/**
 * Connect timeouts for each of a host's addresses, in the first and second round. TCP retransmits after 1 s.
 */
const ATTEMPT_MS = 500;
const SLOW_ATTEMPT_MS = 2_500;

/** Creates the HTTP client for a transport or a single query. The caller must destroy it. */
export function createDispatcher(options: {
  readonly dialTimeoutMs: number;
  readonly tls: PeerTlsSource | null;
}): Agent {
  return new Agent({
    allowH2: false,
    pipelining: 1,
    keepAliveTimeout: KEEP_ALIVE_MS,
    keepAliveMaxTimeout: KEEP_ALIVE_MS,
    connect: peerConnector({ ...options, handshakeTimeoutMs: HANDSHAKE_TIMEOUT_MS }),
  });
}

/**
 * Creates an undici connector for members. A change of `tls` affects only new connections.
 * `handshakeTimeoutMs` defaults to `dialTimeoutMs`.
 */
export function peerConnector(options: {
  readonly dialTimeoutMs: number;
  readonly handshakeTimeoutMs?: number;
  readonly tls: PeerTlsSource | null;
}): buildConnector.connector {
  const { dialTimeoutMs, handshakeTimeoutMs = dialTimeoutMs, tls } = options;
  const currentTls = typeof tls === "function" ? tls : () => tls;
  const first = currentTls();
  let used = partsOf(first);
  let connect = connectorWith(first, dialTimeoutMs, handshakeTimeoutMs);
  return (target, callback) => {
    const current = currentTls();
    const parts = partsOf(current);
    if (parts.length !== used.length || parts.some((part, i) => part !== used[i])) {
      // Replace the connector: it caches TLS sessions, and a resumed session keeps the old certificate.
      used = parts;
      connect = connectorWith(current, dialTimeoutMs, handshakeTimeoutMs);
    }
    connect(target, (...result) => {
      if (result[0] !== null) systemHosts.doubt(target.hostname);
      callback(...result);
    });
  };
}

/**
 * Flattens the settings for comparison, because the caller may rotate certificates by mutating the same
 * object.
 */
function partsOf(tls: PeerTls | null): readonly unknown[] {
  return Object.entries(tls ?? {}).flat(2);
}

function connectorWith(
  tls: RestrictedTls | null,
  dialTimeoutMs: number,
  handshakeTimeoutMs: number,
): buildConnector.connector {
  const dial = dialerWith(dialTimeoutMs);
  const { rejectionOf, ...options } = tls ?? {};
  const secure = buildConnector({
    ...options,
    // A resumed session does not have the peer's certificate chain.
    ...(rejectionOf && { maxCachedSessions: 0 }),
    checkServerIdentity,
    allowH2: false,
    timeout: handshakeTimeoutMs,
  });
  return (target, callback) => {
    if (target.protocol !== "https:") {
      dial(target, callback);
      return;
    }
    // Connect and handshake in two steps, because an undici connector has a single timeout for both.
    dial({ ...target, protocol: "http:", port: target.port || "443" }, (...result) => {
      if (result[0] !== null) {
        callback(...result);
        return;
      }
      try {
        secure(
          { ...target, httpSocket: result[1] },
          rejectionOf ? unlessRejected(rejectionOf, callback) : callback,
        );
      } catch (error) {
        // Thrown if the key does not match the certificate, as in mid-rotation. No caller could catch it
        // here.
        result[1].destroy();
        callback(error instanceof Error ? error : new Error(String(error)), null);
      }
    });
  };
}

function unlessRejected(
  rejectionOf: NonNullable<RestrictedTls["rejectionOf"]>,
  callback: buildConnector.Callback,
): buildConnector.Callback {
  return (...result) => {
    const [, socket] = result;
    const reason = socket instanceof TLSSocket ? rejectionOf(socket) : null;
    if (reason === null) {
      callback(...result);
      return;
    }
    socket?.destroy();
    callback(new Error(reason), null);
  };
}

/**
 * Creates a TCP connector that tries a host's addresses in up to two rounds.
 *
 * Node gives each address a short time and never returns to one that timed out. A distant member would be
 * unreachable if its name also had a dead address, such as IPv6 on an IPv4-only network. If all addresses
 * fail and one of them timed out, the second round uses a longer timeout.
 */
function dialerWith(timeout: number): buildConnector.connector {
  const options = {
    allowH2: false,
    timeout,
    lookup: systemHosts.lookup,
  };
  const dialQuickly = buildConnector({ ...options, autoSelectFamilyAttemptTimeout: ATTEMPT_MS });
  const dial = buildConnector({ ...options, autoSelectFamilyAttemptTimeout: SLOW_ATTEMPT_MS });
  return (target, callback) => {
    const dialed: buildConnector.Callback = (...result) => {
      if (result[0] === null) enableKeepAlive(result[1]);
      callback(...result);
    };
    dialQuickly(target, (...result) => {
      if (isAttemptTimeout(result[0])) dial(target, dialed);
      else dialed(...result);
    });
  };
}

/** Whether all addresses failed and at least one timed out. undici 8 wraps this error, and undici 7 does not. */
function isAttemptTimeout(error: Error | null): boolean {
  const all = error?.cause ?? error;
  return all instanceof AggregateError && all.errors.some((one) => Reflect.get(one, "code") === "ETIMEDOUT");
}
