// Reads the serial numbers of the certificates that the other side of a TLS connection has sent.

import type { TLSSocket } from "node:tls";
import { normalizeSerial } from "./crl.ts";

/** Returns the serial numbers, starting with the leaf's. Call it at most once per connection. */
export function presentedSerials(socket: TLSSocket): readonly string[] {
  const serials: string[] = [];
  // `getPeerCertificate` would add issuers from the local trust store.
  for (let link = socket.getPeerX509Certificate(); link !== undefined; link = link.issuerCertificate)
    serials.push(normalizeSerial(link.serialNumber));
  return serials;
}
