// Why somebody could not connect with TLS: nobody else can tell, because who was refused sees a closed
// connection. Node.js looks at a client's certificate behind the handshake, when no alert can name the reason.

import { Socket, type Server } from "node:net";
import { TLSSocket } from "node:tls";
import { WarningLimiter } from "@kv/rafthttp";
import { systemClock } from "../../clock.ts";
import type { Logger } from "../../logger.ts";

/** What port scanners and health checks without TLS leave behind. */
const HARMLESS = new Set(["ECONNRESET", "EPIPE"]);

/**
 * What a word does not say. Most authorities sign for servers only unless they are asked; and for what is too weak, as
 * certificates from before 2017 often are, Node.js has no word.
 */
const HELP: ReadonlyMap<string, string> = new Map([
  [
    "INVALID_PURPOSE",
    "where it says what it is for, it needs clientAuth in its extendedKeyUsage, digitalSignature in its keyUsage, and client in its nsCertType",
  ],
  [
    "UNSPECIFIED",
    "most often it is signed with SHA-1, or its key is too short, and it needs a new one; `openssl verify -auth_level 2` with -CAfile says why",
  ],
]);

/** OpenSSL's word, as the log has it for a certificate that ended before the first handshake. */
const EXPIRED = "CERT_HAS_EXPIRED";

/**
 * Tells the log about handshakes that fail, each kind once a minute, and refuses who resumes a session with a
 * certificate that has ended since: OpenSSL looks at certificates only when a session begins.
 */
export function tellRefusedClients(server: Server, logger: Logger): void {
  const warnings = new WarningLimiter(logger, systemClock);
  server.on("connection", (socket: Socket) => socket.remoteAddress); // once asked for, it is known to the end
  server.on("tlsClientError", (error: NodeJS.ErrnoException, socket: TLSSocket) => {
    const from = addressOf(socket);
    // The types say Error; what stands there is a code, or null.
    const refusal: unknown = socket.authorizationError;
    if (typeof refusal === "string") {
      const help = HELP.get(refusal);
      const reason = help === undefined ? refusal : `${refusal}: ${help}`;
      warnings.warn("refused a client's certificate", { reason, from });
    } else if (!HARMLESS.has(error.code ?? "")) {
      warnings.warn("a TLS handshake failed", { reason: error.code ?? error.message, from });
    }
    socket.destroy(); // a TLS server leaves one open whose time is over
  });
  server.prependListener("secureConnection", (socket: unknown) => {
    if (!(socket instanceof TLSSocket) || !socket.isSessionReused()) return;
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined || Date.parse(certificate.validTo) > Date.now()) return;
    warnings.warn("refused a client's certificate", { reason: EXPIRED, from: addressOf(socket) });
    socket.destroy(); // before anybody reads from it; a new session is refused by the handshake
  });
}

/** A socket that was refused has forgotten its address; the one below it, which has no public name, has not. */
function addressOf(socket: TLSSocket): string {
  const below: unknown = Reflect.get(socket, "_parent");
  return socket.remoteAddress ?? (below instanceof Socket ? below.remoteAddress : undefined) ?? "";
}
