// Metrics of transactions, leases and quotas. The lease counters have the names of etcd 3's.

import type { ServerMetrics } from "@kv/server";
import type { MirrorRegistry } from "./prometheus.ts";

const LEASE_COUNTERS = [
  ["etcd_debugging_lease_granted_total", "Leases granted.", "granted"],
  ["etcd_debugging_lease_renewed_total", "Successful lease renewals.", "renewed"],
  ["etcd_debugging_lease_revoked_total", "Leases revoked.", "revoked"],
  ["etcd_debugging_server_lease_expired_total", "Leases that expired.", "expired"],
] as const;

/** Registers the use of leases and quotas, and the counts of applied transactions and lease operations. */
export function addTxnMetrics(registry: MirrorRegistry, read: () => ServerMetrics): void {
  registry.counter("kv_txn_total", "Transactions with writes that were applied, by result.", () =>
    (["committed", "rejected"] as const).map((result) => ({
      labels: { result },
      value: read().txns?.[result] ?? 0,
    })),
  );
  registry.gauge("kv_leases", "Number of leases.", () => read().leaseCount ?? 0);
  registry.gauge("kv_leases_limit", "The most leases that a cluster can have.", () => read().leaseLimit ?? 0);
  registry.gauge(
    "kv_quota_max_used_ratio",
    "Used fraction of the fullest quota.",
    () => read().quotas?.maxUsedRatio ?? 0,
  );
  registry.counter(
    "kv_quota_rejected_total",
    "Writes and lease grants rejected by a quota.",
    () => read().quotas?.rejected ?? 0,
  );
  const byDirectory = (field: "usedBytes" | "limitBytes" | "usedRatio" | "rejected") => () =>
    (read().quotas?.directories() ?? []).map((one) => ({
      labels: { directory: one.directory },
      value: one[field],
    }));
  registry.gauge(
    "kv_quota_used_bytes",
    "Memory that a directory with a quota uses.",
    byDirectory("usedBytes"),
  );
  registry.gauge("kv_quota_limit_bytes", "The quota of a directory.", byDirectory("limitBytes"));
  registry.gauge("kv_quota_used_ratio", "Used fraction of a directory's quota.", byDirectory("usedRatio"));
  registry.counter(
    "kv_quota_rejected_writes_total",
    "Writes rejected by a directory's quota.",
    byDirectory("rejected"),
  );
  registry.gauge(
    "kv_quota_leases_max_used_ratio",
    "Used fraction of the fullest lease quota.",
    () => read().quotas?.maxLeaseRatio ?? 0,
  );
  for (const [name, help, field] of LEASE_COUNTERS)
    registry.counter(name, help, () => read().txns?.[field] ?? 0);
}
