// The /metrics page of a proxy: its process and its certificates. Only the metrics URLs serve it, because on a
// client URL it would be mistaken for a member's.

import type { HttpHandler } from "@kv/rafthttp/http";
import { addCertificateExpiry, type CertificateExpiry } from "./gauges.ts";
import { addProcessMetrics } from "./process.ts";
import { MirrorRegistry } from "./prometheus.ts";

/** Adds /metrics to a proxy's `handler`. Collection starts with the first scrape. */
export function withProxyMetrics(
  handler: HttpHandler,
  certificates: readonly CertificateExpiry[],
): HttpHandler {
  let registry: MirrorRegistry | null = null;
  return async (request) => {
    if (request.path !== "/metrics") return handler(request);
    if (registry === null) {
      registry = new MirrorRegistry();
      addCertificateExpiry(registry, certificates);
      addProcessMetrics(registry);
    }
    return { status: 200, headers: [["Content-Type", registry.contentType]], body: await registry.metrics() };
  };
}
