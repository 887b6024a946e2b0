// Logs failed TLS connections. Only the server knows the reason: Node verifies the client certificate after
// the handshake, too late for a TLS alert, so the client sees only a closed connection.

import { Socket, type Server } from "node:net";
import { TLSSocket } from "node:tls";
import { systemClock } from "@kv/rafthttp";
import { WarningLimiter } from "@kv/rafthttp/internal";
import type { Logger } from "../runtime/logger.ts";
import type { ListenOptions } from "./engine.ts";

/** Errors caused by port scanners and plain TCP health checks. */
const HARMLESS = new Set(["ECONNRESET", "EPIPE"]);

/**
 * Hints for unclear verification errors. Most CAs issue server-only certificates by default, and Node has no
 * specific code for weak certificates, which are common from before 2017.
 */
const HINTS: ReadonlyMap<string, string> = new Map([
  [
    "INVALID_PURPOSE",
    "if present, extendedKeyUsage must include clientAuth, keyUsage digitalSignature, and nsCertType client",
  ],
  [
    "UNSPECIFIED",
    "usually a SHA-1 signature or a short key; check with `openssl verify -auth_level 2 -CAfile CA` and reissue the certificate",
  ],
]);

/** OpenSSL's code for an expired certificate, so that resumed and new sessions log the same reason. */
const EXPIRED = "CERT_HAS_EXPIRED";

/**
 * Logs each kind of handshake failure at most once a minute. Also rejects a resumed session whose certificate
 * has expired, because OpenSSL verifies certificates only in a full handshake, and any connection for which
 * `rejectionOf` has a reason.
 */
export function logHandshakeFailures(
  server: Server,
  logger: Logger,
  rejectionOf?: ListenOptions["rejectionOf"],
): void {
  const warnings = new WarningLimiter(logger, systemClock);
  server.on("connection", (socket: Socket) => socket.remoteAddress); // reading the address caches it
  server.on("tlsClientError", (error: NodeJS.ErrnoException, socket: TLSSocket) => {
    const from = addressOf(socket);
    // Typed as Error, but the value is a code string or null.
    const rejection: unknown = socket.authorizationError;
    if (typeof rejection === "string") {
      const hint = HINTS.get(rejection);
      const reason = hint === undefined ? rejection : `${rejection}: ${hint}`;
      warnings.warn("rejected client certificate", { code: "client-cert-rejected", reason, from });
    } else if (!HARMLESS.has(error.code ?? "")) {
      warnings.warn("TLS handshake failed", {
        code: "tls-handshake-failed",
        reason: error.code ?? error.message,
        from,
      });
    }
    socket.destroy(); // a TLS server does not close the socket on a handshake timeout
  });
  server.prependListener("secureConnection", (socket: unknown) => {
    if (!(socket instanceof TLSSocket)) return;
    const reason = isResumedAfterExpiry(socket) ? EXPIRED : (rejectionOf?.(socket) ?? null);
    if (reason === null) return;
    warnings.warn("rejected client certificate", {
      code: "client-cert-rejected",
      reason,
      from: addressOf(socket),
    });
    socket.destroy(); // before any read
  });
}

function isResumedAfterExpiry(socket: TLSSocket): boolean {
  const certificate = socket.isSessionReused() ? socket.getPeerX509Certificate() : undefined;
  return certificate !== undefined && Date.parse(certificate.validTo) <= Date.now();
}

/**
 * Returns the remote address. A rejected TLS socket has lost it, but the private underlying TCP socket has
 * not.
 */
function addressOf(socket: TLSSocket): string {
  const below: unknown = Reflect.get(socket, "_parent");
  return socket.remoteAddress ?? (below instanceof Socket ? below.remoteAddress : undefined) ?? "";
}
