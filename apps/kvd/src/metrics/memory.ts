// Metrics of the memory budget.

import type { MemoryAreas, MemoryMetrics } from "@kv/server";
import type { MirrorRegistry, Series } from "./prometheus.ts";

/** Registers the limit and the use of each area of the budget, and the count of rejected writes. */
export function addMemoryMetrics(registry: MirrorRegistry, read: () => MemoryMetrics | undefined): void {
  registry.gauge(
    "kv_memory_budget_bytes",
    "Memory limit of each area, from the smallest budget in the cluster. Writes are rejected at the limit for keys.",
    () => byArea(read()?.limit),
  );
  registry.gauge("kv_memory_used_bytes", "Estimated memory in use by each area.", () => byArea(read()?.used));
  registry.gauge(
    ["etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"],
    "Estimated memory of the keys.",
    () => read()?.used.keysBytes ?? [],
  );
  registry.gauge(
    "etcd_server_quota_backend_bytes",
    "Memory limit of the keys, at which writes are rejected.",
    () => read()?.limit.keysBytes ?? [],
  );
  registry.gauge("kv_memory_budget_full", "1 while the memory budget for keys is rejecting writes.", () =>
    Number(read()?.isFull === true),
  );
  registry.counter(
    "kv_memory_rejected_writes_total",
    "Writes rejected because they exceeded the memory budget.",
    () => read()?.rejectedWrites ?? 0,
  );
}

function byArea(areas: MemoryAreas | undefined): Series<number>[] {
  if (areas === undefined) return [];
  return [
    { labels: { area: "keys" }, value: areas.keysBytes },
    { labels: { area: "history" }, value: areas.historyBytes },
    { labels: { area: "raft_log" }, value: areas.raftLogBytes },
  ];
}
