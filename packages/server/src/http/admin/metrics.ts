// /metrics: Prometheus metrics of the process and member. As in etcd, any method is accepted, because some
// monitors use HEAD.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { AdminHooks } from "./admin-hooks.ts";

const PROMETHEUS_TYPE = ["Content-Type", "text/plain; version=0.0.4"] as const;

/**
 * Serves `/metrics`. Rendering a page takes over 100 KB of heap, so only one is rendered at a time. The requests that
 * arrive meanwhile share the next one, which includes everything that happened before them.
 */
export function metricsHandler(view: Pick<AdminHooks, "metrics">): HttpHandler {
  let previous: Promise<unknown> = Promise.resolve();
  let next: Promise<string> | null = null;
  const render = (): string | Promise<string> => {
    next = null;
    return view.metrics();
  };
  return async () => {
    previous = next ??= previous.then(render, render);
    return { status: 200, headers: [PROMETHEUS_TYPE], body: await next };
  };
}
