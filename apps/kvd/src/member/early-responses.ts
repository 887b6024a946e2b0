// The responses of the client port before the member exists.

import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { probeResponse, type ProbeChecks } from "@kv/server/internal/member";
import { healthResponse, isGrpcCall, isV3Request, NO_LEADER, v3Unavailable } from "@kv/server/internal/grpc";
import type { KvdConfig } from "../config/config.ts";

/** Longer than the time that a client of the v3 JSON API gives one endpoint. */
const V3_HOLD_MS = 10_000;

const WAITING_REASON = "etcdserver: this member is waiting to bootstrap or join a cluster";

const WAITING: HttpResponse = {
  status: 503,
  headers: [
    ["Content-Type", "application/json"],
    ["Retry-After", "1"],
  ],
  body: JSON.stringify({ message: WAITING_REASON }),
};

const starting = (): string => "member is starting";
const STARTING_CHECKS: ProbeChecks = {
  livez: { serializable_read: () => null },
  readyz: { serializable_read: starting, linearizable_read: starting, non_learner: starting, disk: starting },
};

/**
 * Serves the health endpoints during startup, so that a supervisor does not kill a member that is loading a
 * large state or waiting for DNS.
 */
export function respondWhileStarting(
  request: HttpRequest,
  { server }: KvdConfig,
): HttpResponse | Promise<HttpResponse> | null {
  if (request.path === "/health") return healthResponse(request, NO_LEADER, server.replaceEtcd3);
  return probeResponse(request, STARTING_CHECKS);
}

/** Delays the error for the v3 JSON API, whose clients, such as Patroni, fail over only after a timeout. */
export async function respondWhileWaiting(request: HttpRequest): Promise<HttpResponse> {
  if (!isV3Request(request)) return WAITING;
  const { signal } = request;
  if (!isGrpcCall(request) && !signal.aborted) {
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const timer = setTimeout(resolve, V3_HOLD_MS);
    signal.addEventListener("abort", resolve);
    await promise.finally(() => clearTimeout(timer));
  }
  return v3Unavailable(request, WAITING_REASON);
}
