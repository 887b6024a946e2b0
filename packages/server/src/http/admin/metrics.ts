// /metrics: Prometheus metrics of the process and member. As in etcd, any method is accepted, because some
// monitors use HEAD.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { AdminHooks } from "./admin-hooks.ts";

const PROMETHEUS_TYPE = ["Content-Type", "text/plain; version=0.0.4"] as const;

/** Serves `/metrics`. */
export function metricsHandler(view: Pick<AdminHooks, "metrics">): HttpHandler {
  return async () => ({ status: 200, headers: [PROMETHEUS_TYPE], body: await view.metrics() });
}
