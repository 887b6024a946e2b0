// Metrics of key requests, shared by members and gateways.

import type { KeyMetrics, ServerMetrics } from "@kv/server";
import type { MirrorRegistry, Series } from "./prometheus.ts";

/** Registers the counts and latency of key requests by method and status. */
export function addKeyMetrics(registry: MirrorRegistry, keys: KeyMetrics): void {
  const used = () => Object.entries(keys.byMethod).filter(([, { received }]) => received > 0);
  const byMethod = <Value>(value: (counts: KeyMetrics["byMethod"]["GET"]) => Value): Series<Value>[] =>
    used().map(([method, counts]) => ({ labels: { method }, value: value(counts) }));
  registry.counter("etcd_http_received_total", "Key requests that were parsed and authorized.", () =>
    byMethod(({ received }) => received),
  );
  registry.counter("etcd_http_failed_total", "Failed key requests, by HTTP status.", () =>
    used().flatMap(([method, { failed }]) =>
      [...failed].map(([code, value]) => ({ labels: { code: String(code), method }, value })),
    ),
  );
  registry.histogram(
    ["etcd_http_successful_duration_second", "etcd_http_successful_duration_seconds"],
    "Latency of key requests, including consensus.",
    () => byMethod(({ durations }) => durations),
  );
  const { streams, routes } = keys;
  registry.counter("kv_http_requests_total", "Responses to clients, by route and HTTP status.", () =>
    [...routes.byRoute].flatMap(([route, { byStatus }]) =>
      [...byStatus].map(([code, { count }]) => ({
        labels: { code: String(code), ...routeLabels(route) },
        value: count,
      })),
    ),
  );
  registry.histogram(
    "kv_http_request_duration_seconds",
    "Time until a response under /kv/ or /v1/ starts.",
    () =>
      [...routes.byRoute]
        .filter(([, { durations }]) => durations.counts.some((count) => count > 0))
        .map(([route, { durations }]) => ({ labels: routeLabels(route), value: durations })),
  );
  registry.gauge("kv_watch_streams", "Open /kv/watch streams.", () => streams.streams);
  registry.gauge(
    ["kv_v3_watches", "etcd_debugging_mvcc_watcher_total"],
    "Open watches of the v3 API.",
    () => streams.v3Watches,
  );
  registry.counter("kv_watch_gaps_total", "Times that a watch stream lost events.", () => streams.gaps);
  registry.gauge("kv_listings", "Large listings that are being sent.", () => streams.listings);
  registry.gauge(
    "kv_listings_waiting",
    "Large listings that wait for a slot.",
    () => streams.listingsWaiting,
  );
  registry.gauge("kv_readers_used_bytes", "Estimated memory that responses hold.", () => streams.readerBytes);
  registry.gauge("kv_readers_budget_bytes", "Memory limit for responses.", () => streams.readerLimitBytes);
  registry.counter(
    "kv_readers_rejected_total",
    "Readers rejected at the limit.",
    () => streams.readersRejected,
  );
  registry.counter("kv_readers_dropped_total", "Slow readers disconnected.", () => streams.readersDropped);
}

/** A route of the route table is named after its method and path, and any other only after its path. */
function routeLabels(name: string): Record<string, string> {
  const [method = "", route] = name.split(" ");
  return route === undefined ? { route: name } : { method, route };
}

/** Returns write counts by action, including failed writes. */
export function writesOf(store: ServerMetrics["store"]): Readonly<Record<string, number>> {
  return {
    set: store.setsSuccess + store.setsFail,
    create: store.createSuccess + store.createFail,
    update: store.updateSuccess + store.updateFail,
    delete: store.deleteSuccess + store.deleteFail,
    compareAndSwap: store.compareAndSwapSuccess + store.compareAndSwapFail,
    compareAndDelete: store.compareAndDeleteSuccess + store.compareAndDeleteFail,
  };
}

/** Converts counts to series. As in etcd, a series appears only after its first event. */
export function byAction(counts: Readonly<Record<string, number>>): Series<number>[] {
  return Object.entries(counts)
    .filter(([, value]) => value > 0)
    .map(([action, value]) => ({ labels: { action }, value }));
}
