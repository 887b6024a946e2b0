// What is counted of key requests, by members and by gateways.

import type { KeyMetrics, ServerMetrics } from "@kv/server";
import type { Registry } from "prom-client";
import { addCounter, addHistogram } from "./prometheus.ts";
import type { Series } from "./prometheus.ts";

/** Key requests by method and status. */
export function addKeyMetrics(registry: Registry, keys: KeyMetrics): void {
  const used = () => Object.entries(keys.byMethod).filter(([, { received }]) => received > 0);
  const byMethod = <Value>(value: (counts: KeyMetrics["byMethod"]["GET"]) => Value): Series<Value>[] =>
    used().map(([method, counts]) => ({ labels: { method }, value: value(counts) }));
  addCounter(
    registry,
    {
      name: "etcd_http_received_total",
      help: "Key requests that could be read and were allowed.",
      labelNames: ["method"],
    },
    () => byMethod(({ received }) => received),
  );
  addCounter(
    registry,
    {
      name: "etcd_http_failed_total",
      help: "Key requests that were refused, by HTTP status.",
      labelNames: ["method", "code"],
    },
    () =>
      used().flatMap(([method, { failed }]) =>
        [...failed].map(([code, value]) => ({ labels: { code: String(code), method }, value })),
      ),
  );
  // etcd 2.3's name, and that of etcd 3.
  for (const name of ["etcd_http_successful_duration_second", "etcd_http_successful_duration_seconds"]) {
    addHistogram(
      registry,
      { name, help: "Time to answer key requests, consensus included.", labelNames: ["method"] },
      () => byMethod(({ durations }) => durations),
    );
  }
}

/** Writes by their kind, the refused ones included. */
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

/** As in etcd a series appears with its first event. */
export function byAction(counts: Readonly<Record<string, number>>): readonly Series<number>[] {
  return Object.entries(counts)
    .filter(([, value]) => value > 0)
    .map(([action, value]) => ({ labels: { action }, value }));
}
