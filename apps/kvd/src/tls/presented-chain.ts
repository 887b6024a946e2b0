// Identifies the certificates that the other side of a TLS connection has sent.

import type { TLSSocket } from "node:tls";
import { entryOf } from "./crl.ts";

/**
 * Returns the CRL entries that would revoke them, starting with the leaf's, or null if a certificate is malformed.
 * Call it at most once per connection.
 */
export function presentedEntries(socket: TLSSocket): readonly string[] | null {
  const entries: string[] = [];
  // `getPeerCertificate` would add issuers from the local trust store.
  for (let link = socket.getPeerX509Certificate(); link !== undefined; link = link.issuerCertificate) {
    const entry = entryOf(link);
    if (entry === null) return null;
    entries.push(entry);
  }
  return entries;
}
