// What helps somebody at a terminal whose command has failed. Scripts do not see it.

import { ClientError } from "@kv/client";
import { KvctlError } from "./errors.ts";
import { isConnectionFailure, isDeadline } from "./failure.ts";

/** How a command has looked for servers. */
export interface Search {
  /** Whether the members were asked for the URLs that they advertise. */
  readonly hasSynced: boolean;
  readonly hasDefaultEndpoints: boolean;
  /** Whether the user has named the authority of the servers. */
  readonly hasAuthority: boolean;
  /** Whether the user has a certificate. */
  readonly hasCertificate: boolean;
  /** Whether HTTP_PROXY or HTTPS_PROXY is set. */
  readonly hasProxy: boolean;
}

const ADVERTISED =
  "These are the URLs that the members advertise. With --no-sync the endpoints are used as they are given.";

/** How Node says that nobody knows who has signed a certificate. */
const UNKNOWN = /self.signed|issuer|unable to verify/i;

/** What etcd says where it serves the v3 API alone, and members of every release at the port for each other. */
const NO_V2 = /404 page not found/;

/** Null when the failure speaks for itself. */
export function hintOn(
  error: unknown,
  { hasSynced, hasDefaultEndpoints, hasAuthority, hasCertificate, hasProxy }: Search,
): string | null {
  const cause = error instanceof KvctlError ? error.cause : error;
  if (isDeadline(cause)) {
    return "There was no answer within --total-timeout, which is 5s for most commands; 0 is no limit.";
  }
  const isOtherName =
    cause instanceof ClientError && cause.code === "E_TLS" && /altnames/.test(cause.message);
  if (hasSynced && isOtherName) return ADVERTISED;
  if (
    !hasAuthority &&
    cause instanceof ClientError &&
    cause.code === "E_TLS" &&
    UNKNOWN.test(cause.message)
  ) {
    return "--ca-file or ETCDCTL_CA_FILE names the authority of the servers, if it is one of your own.";
  }
  const isStrange = cause instanceof ClientError && cause.code === "E_BAD_RESPONSE";
  if (isStrange && NO_V2.test(cause.message)) {
    return "So answers the port for other members, 2380 as a rule: that for clients is 2379. So does an etcd 3 without the v2 API: start it with --enable-v2, which 3.6 does not have, or kvd --gateway in front of it.";
  }
  if (isStrange && cause.message.includes("status 501")) {
    return "So answers a server with --proxy readonly to whatever is no read.";
  }
  if (hasProxy && isStrange) {
    return "The answer may be that of the proxy in HTTP_PROXY or HTTPS_PROXY. NO_PROXY names servers that are asked directly.";
  }
  if (!isConnectionFailure(cause)) return null;
  // To an endpoint with http no certificate is shown: a server with https closes that connection, too.
  const isTls =
    cause instanceof ClientError && cause.attempts.every(({ endpoint }) => endpoint.startsWith("https:"));
  if (hasCertificate && isTls && cause.code === "E_CONNECTION") {
    return "A server that refuses the certificate in --cert-file closes the connection like that. Its log says why.";
  }
  if (hasSynced) return ADVERTISED;
  const isPlain =
    cause instanceof ClientError && cause.attempts.some(({ endpoint }) => endpoint.startsWith("http:"));
  if (isPlain && cause.code === "E_CONNECTION") {
    return "A server with https hangs up like that, as does a balancer without servers: does the endpoint need https://?";
  }
  if (!hasDefaultEndpoints) return null;
  return "No endpoint was named, so this machine was asked. --endpoints or ETCDCTL_ENDPOINTS says where the servers are.";
}
