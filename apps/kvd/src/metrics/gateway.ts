// The /metrics page of a gateway: the request and store metrics of a member, and the state of the etcd
// connection.

import type { Gateway } from "@kv/gateway";
import { heapLimitBytes } from "@kv/server/internal/memory";
import type { KeyMetrics } from "@kv/server";
import { addKeyMetrics, byAction, writesOf } from "./keys.ts";
import { addAuditDrops, addCertificateExpiry } from "./gauges.ts";
import type { CertificateExpiry, Observed } from "./gauges.ts";
import { addProcessMetrics } from "./process.ts";
import { MirrorRegistry } from "./prometheus.ts";

/** Renders the metrics of a gateway and its process in the Prometheus text format. */
export class GatewayMetricsPage {
  readonly #registry = new MirrorRegistry();

  constructor(
    gateway: Gateway,
    keys: KeyMetrics,
    certificates: readonly CertificateExpiry[],
    auditLog?: Observed["auditLog"],
  ) {
    const registry = this.#registry;
    addKeyMetrics(registry, keys);
    registry.counter(
      "etcd_store_writes_total",
      "Writes observed since startup, including rejected writes and writes by other etcd clients.",
      () => byAction(writesOf(gateway.storeStats())),
    );
    registry.counter("etcd_store_expires_total", "Keys expired.", () => gateway.storeStats().expireCount);
    registry.gauge("etcd_store_watchers", "Open watches.", () => gateway.storeStats().watchers);
    registry.gauge("kv_gateway_connected", "Whether etcd is connected.", () =>
      Number(gateway.connection.isConnected),
    );
    registry.gauge("kv_gateway_healthy", "Whether writes and watches work.", () =>
      Number(gateway.isHealthy()),
    );
    registry.gauge(
      "kv_gateway_revision",
      "The last etcd revision that this gateway has observed.",
      () => gateway.connection.revision,
    );
    registry.gauge(
      "kv_heap_room_bytes",
      "Size of V8's old generation, which holds all keys.",
      heapLimitBytes,
    );
    addCertificateExpiry(registry, certificates);
    addAuditDrops(registry, auditLog);
    addProcessMetrics(registry);
  }

  text(): Promise<string> {
    return this.#registry.metrics();
  }
}
