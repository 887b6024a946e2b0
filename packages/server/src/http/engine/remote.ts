// Identifies the client of a socket.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { HttpRequest } from "@kv/rafthttp/http";

/** Returns the remote address and, if the client certificate was verified, its common name. */
export function remoteOf(socket: Socket): HttpRequest["remote"] {
  const address = socket.remoteAddress ?? "";
  if (!(socket instanceof TLSSocket) || !socket.authorized) return { address };
  const commonName = socket.getPeerCertificate().subject?.CN;
  return typeof commonName === "string" ? { address, commonName } : { address };
}
