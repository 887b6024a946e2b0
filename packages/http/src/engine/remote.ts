// Identifies the client of a socket.

import type { Socket } from "node:net";
import { TLSSocket, type PeerCertificate } from "node:tls";
import type { Remote } from "../runtime/client-identity.ts";

/** The extended key usages `serverAuth` and `anyExtendedKeyUsage`. */
const SERVER_USAGES = new Set(["1.3.6.1.5.5.7.3.1", "2.5.29.37.0"]);

/** Decoding a certificate takes longer than serving a request, so each connection does it once. */
const remotes = new WeakMap<Socket, Remote>();

/** Returns the remote address and, if the client certificate was verified, its common name. */
export function remoteOf(socket: Socket): Remote {
  if (!(socket instanceof TLSSocket)) return { address: socket.remoteAddress ?? "" }; // the socket caches it
  let remote = remotes.get(socket);
  if (remote === undefined) remotes.set(socket, (remote = identify(socket)));
  return remote;
}

function identify(socket: TLSSocket): Remote {
  const address = socket.remoteAddress ?? "";
  // A renegotiation with an invalid certificate sets the error but leaves `authorized` true.
  if (!socket.authorized || socket.authorizationError) return { address };
  const certificate: PeerCertificate | null = socket.getPeerCertificate(); // null once the socket has closed
  const commonName = certificate?.subject?.CN;
  if (Array.isArray(commonName)) return { address, lastCommonName: String(commonName.at(-1)) };
  if (typeof commonName !== "string") return { address };
  return isForServers(certificate) ? { address, commonName, isServer: true } : { address, commonName };
}

/** A certificate without extended key usages is valid for any purpose, so its SANs decide. */
function isForServers({ ext_key_usage: usages, subjectaltname = "" }: PeerCertificate): boolean {
  return (
    usages?.some((usage) => SERVER_USAGES.has(usage)) ?? /(?:^|, )(?:DNS|IP Address):/.test(subjectaltname)
  );
}
