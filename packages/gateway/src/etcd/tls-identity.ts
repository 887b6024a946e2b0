// Whether a certificate is that of the host which was asked for.

import { X509Certificate } from "node:crypto";
import { isIPv6 } from "node:net";
import tls from "node:tls";
import type { PeerCertificate } from "node:tls";

/**
 * As `tls.checkServerIdentity`. Some releases of Node, 22.23.1 and 24.18.0 among them, take an IPv6 address for a name there,
 * and refuse each certificate for it.
 */
export function checkIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  const refusal = tls.checkServerIdentity(host, certificate);
  if (refusal === undefined || !isIPv6(host)) return refusal;
  return new X509Certificate(certificate.raw).checkIP(host) === undefined ? refusal : undefined;
}
