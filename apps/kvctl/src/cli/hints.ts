// Troubleshooting hints for failed commands. They are printed only on a terminal, so scripts see etcdctl's
// output.

import { ClientError } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import { isClosedByTlsServer, isConnectionFailure, isDeadline } from "../errors/format-error.ts";

/** The connection settings that determine which hint applies. */
export interface ConnectionContext {
  /** Whether the endpoints were replaced with the members' advertised URLs. */
  readonly hasSynced: boolean;
  readonly hasDefaultEndpoints: boolean;
  readonly hasCa: boolean;
  readonly hasCertificate: boolean;
  /** Whether HTTP_PROXY or HTTPS_PROXY is set. */
  readonly hasProxy: boolean;
}

const ADVERTISED =
  "These are the URLs that the members advertise. To use only the given endpoints, add --no-sync.";

/** Printed to scripts as well, because "socket hang up" does not suggest the certificate. */
export const CERTIFICATE_HINT =
  "The server closed the connection, probably because it rejected the client certificate (--cert-file). Check the server's log output.";

export const NO_QUORUM_HINT =
  "No member that responded has a leader. Writes need a majority of the members; see kvctl cluster status.";

/** Matches Node.js's errors for a certificate from an untrusted CA. */
const UNKNOWN = /self.signed|issuer|unable to verify/i;

/** Matches the response of a v3-only etcd, and of the peer port in every release. */
const NO_V2 = /404 page not found/;

/** Returns a hint for `error`, or null if none applies. */
export function hintFor(
  error: unknown,
  { hasSynced, hasDefaultEndpoints, hasCa, hasCertificate, hasProxy }: ConnectionContext,
): string | null {
  const cause = error instanceof KvctlError ? error.cause : error;
  if (isDeadline(cause)) {
    return "No response within --total-timeout (5s for most commands). Increase it, or set it to 0 to disable it.";
  }
  const isOtherName =
    cause instanceof ClientError && cause.code === "E_TLS" && /altnames/.test(cause.message);
  if (hasSynced && isOtherName) return ADVERTISED;
  if (!hasCa && cause instanceof ClientError && cause.code === "E_TLS" && UNKNOWN.test(cause.message)) {
    return "If the servers use a private CA, set --ca-file or ETCDCTL_CA_FILE.";
  }
  const isBadResponse = cause instanceof ClientError && cause.code === "E_BAD_RESPONSE";
  if (isBadResponse && NO_V2.test(cause.message)) {
    return "This endpoint does not serve the v2 API. Use the client port (usually 2379), not the peer port (2380). For etcd 3.4 and 3.5, start etcd with --enable-v2; for 3.6 and later, use kvd --gateway.";
  }
  if (isBadResponse && cause.message.includes("status 501")) {
    return "The server may be running with --proxy readonly, which rejects writes.";
  }
  if (hasProxy && isBadResponse) {
    return "The response may come from the proxy in HTTP_PROXY or HTTPS_PROXY. To bypass it, add the host to NO_PROXY.";
  }
  if (!isConnectionFailure(cause)) return null;
  if (hasCertificate && isClosedByTlsServer(cause)) return CERTIFICATE_HINT;
  if (hasSynced) return ADVERTISED;
  const isPlain =
    cause instanceof ClientError && cause.attempts.some(({ endpoint }) => endpoint.startsWith("http:"));
  if (isPlain && cause.code === "E_CONNECTION") {
    return "The server closed the connection. The endpoint may need https://, or a load balancer may have no healthy backends.";
  }
  if (!hasDefaultEndpoints) return null;
  return "No endpoint was specified, so kvctl tried localhost. Start kvd there, or set --endpoints or ETCDCTL_ENDPOINTS.";
}
