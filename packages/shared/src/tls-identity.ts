// Verifies that a server certificate matches the requested host.

import type { PeerCertificate } from "node:tls";

/**
 * Like `tls.checkServerIdentity`, with a fix for IPv6. Some Node.js releases treat an IPv6 address as a host name,
 * and reject every certificate for it.
 */
export function checkServerIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  // Load these lazily, so that programs without TLS do not pay for them.
  const tls = process.getBuiltinModule("node:tls");
  const { isIPv6 } = process.getBuiltinModule("node:net");
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  const rejection = tls.checkServerIdentity(host, certificate);
  if (rejection === undefined || !isIPv6(host)) return rejection;
  return new X509Certificate(certificate.raw).checkIP(host) === undefined ? rejection : undefined;
}
