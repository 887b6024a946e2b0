// Lets programs on @grpc/grpc-js reach test members, which have no DNS names.

import tls from "node:tls";

/**
 * Patches `tls.connect` for this process. @grpc/grpc-js passes a member's IP address as the TLS server name, which
 * Node.js 26 rejects with any server. As the host, the address is still checked against the certificate.
 */
export function allowIpServerNames(): void {
  const { connect } = tls;
  Object.assign(tls, {
    connect: ({ servername, ...options }: tls.ConnectionOptions, onSecure: () => void) =>
      connect({ ...options, host: servername }, onSecure),
  });
}
