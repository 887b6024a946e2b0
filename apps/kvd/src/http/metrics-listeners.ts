// Serves --listen-metrics-urls: probes and metrics for callers that have no client certificate.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { ConnectionLimit } from "@kv/server";
import type { KvdConfig } from "../config/config.ts";
import type { Logger } from "../log/logger.ts";
import type { Certificates } from "../tls/reloader.ts";
import { Listeners } from "./listeners.ts";
import { clientHosts } from "./own-hosts.ts";

/** Matched against the undecoded path, so that no other route can be spelled as one of these. */
const SERVED_PATH = /^\/(?:metrics|health|(?:livez|readyz)(?:\/\w+)?)$/;

/**
 * Separate from the clients' limit, so that a member at that limit passes its probes. It fits into the file
 * descriptors that are reserved.
 */
const CONNECTIONS_MAX = 32;

/**
 * Listens on the metrics URLs, and passes only probes and scrapes on to the clients' `handler`. As in etcd, https
 * URLs use the client certificates.
 *
 * @throws {KvdError} `E_LISTEN`, `E_TLS`
 */
export async function serveMetrics(
  config: KvdConfig,
  handler: HttpHandler,
  {
    certificates,
    logger,
  }: { readonly certificates: Pick<Certificates, "listen" | "rejectionOf">; readonly logger: Logger },
): Promise<Listeners> {
  const limit = ConnectionLimit.evicting(CONNECTIONS_MAX, logger);
  const listeners = new Listeners("metrics", config.httpEngine, {
    limit,
    logger,
    rejectionOf: certificates.rejectionOf,
    acceptsHost: clientHosts(config),
  });
  const restricted: HttpHandler = (request) => rejectionOf(request) ?? handler(request);
  await listeners.listen(config.listenMetricsUrls, restricted, certificates.listen);
  return listeners;
}

function rejectionOf(request: HttpRequest): HttpResponse | null {
  if (!SERVED_PATH.test(request.rawPath)) return { status: 404, headers: [], body: "404 page not found\n" };
  if (request.method !== "GET") return { status: 405, headers: [["Allow", "GET"]], body: null };
  // A proxy would buffer the body and forward it to a member.
  const hasBody =
    Number(request.header("content-length")) > 0 || Boolean(request.header("transfer-encoding"));
  return hasBody ? { status: 400, headers: [], body: "unexpected request body\n" } : null;
}
