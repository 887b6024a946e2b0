// Whether a certificate is that of the host which was asked for.

import type { PeerCertificate } from "node:tls";

/**
 * As `tls.checkServerIdentity`. Some releases of Node, 22.23.1 and 24.18.0 among them, take an IPv6 address for a name there,
 * and refuse each certificate for it.
 */
export function checkIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  // Only here: who speaks no TLS does not load them.
  const tls = process.getBuiltinModule("node:tls");
  const { isIPv6 } = process.getBuiltinModule("node:net");
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  const refusal = tls.checkServerIdentity(host, certificate);
  if (refusal === undefined || !isIPv6(host)) return refusal;
  return new X509Certificate(certificate.raw).checkIP(host) === undefined ? refusal : undefined;
}
