// Verifies that a server certificate matches the requested host.

import { X509Certificate } from "node:crypto";
import { isIPv6 } from "node:net";
import tls from "node:tls";
import type { PeerCertificate } from "node:tls";

/**
 * Wraps `tls.checkServerIdentity`. Some Node releases, including 22.23.1 and 24.18.0, treat an IPv6 address
 * as a host name and reject every certificate for it.
 */
export function checkServerIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  const rejection = tls.checkServerIdentity(host, certificate);
  if (rejection === undefined || !isIPv6(host)) return rejection;
  return new X509Certificate(certificate.raw).checkIP(host) === undefined ? rejection : undefined;
}
