// Metrics of transactions and leases. The lease counters have the names of etcd 3's.

import type { ServerMetrics } from "@kv/server";
import type { MirrorRegistry } from "./prometheus.ts";

const LEASE_COUNTERS = [
  ["etcd_debugging_lease_granted_total", "Leases granted.", "granted"],
  ["etcd_debugging_lease_renewed_total", "Successful lease renewals.", "renewed"],
  ["etcd_debugging_lease_revoked_total", "Leases revoked.", "revoked"],
  ["etcd_debugging_server_lease_expired_total", "Leases that expired.", "expired"],
] as const;

/** Registers the number of leases, and the counts of transactions and lease operations that the member has applied. */
export function addTxnMetrics(registry: MirrorRegistry, read: () => ServerMetrics): void {
  registry.counter("kv_txn_total", "Transactions with writes that were applied, by result.", () =>
    (["committed", "rejected"] as const).map((result) => ({
      labels: { result },
      value: read().txns?.[result] ?? 0,
    })),
  );
  registry.gauge("kv_leases", "Number of leases.", () => read().leaseCount ?? 0);
  for (const [name, help, field] of LEASE_COUNTERS)
    registry.counter(name, help, () => read().txns?.[field] ?? 0);
}
