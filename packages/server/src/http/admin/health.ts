// The health endpoints: etcd 2's /health, and etcd 3.5's /livez and /readyz. A member responds immediately
// from local state, whereas etcd 2.3.8 takes 250 ms and etcd 3.5 waits for a read.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";
import { methodNotAllowed, notFound, TEXT_TYPE, textResponse } from "../encoding/responses.ts";

/** The checks of `/livez` and `/readyz` by name. A check returns the reason for its failure, or null. */
export type ProbeChecks = Readonly<
  Record<"livez" | "readyz", Readonly<Record<string, () => string | null | Promise<string | null>>>>
>;

const HEALTHY: HttpResponse = { status: 200, headers: [TEXT_TYPE], body: '{"health": "true"}' };
const ETCD3_HEALTHY: HttpResponse = { ...HEALTHY, body: '{"health":"true","reason":""}' };

/** The reason that etcd 3's `/health` gives without a leader. */
export const NO_LEADER = "RAFT NO LEADER";
const NO_PROGRESS = "RANGE ERROR:etcdserver: request timed out";

/** A save that has waited this long fails the `disk` check. Shorter stalls must not move clients to other members. */
const DISK_WAIT_MAX_MS = 5_000;

const PROBE_PATH = /^\/(livez|readyz)(?:\/(.*))?$/s;

/**
 * Serves `/health`, which reports whether this member has a leader and its raft log is advancing. With
 * `serializable=true` it is a liveness probe, like `/livez`. etcd's `exclude` names alarms, and kv raises none.
 */
export function healthHandler(server: Server, isEtcd3 = false): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    const reason = server.isHealthy() ? null : server.leader === "0" ? NO_LEADER : NO_PROGRESS;
    return healthResponse(request, reason, isEtcd3);
  };
}

/** Returns the response to `/health` in etcd 2's or etcd 3's format. `reason` is null if the member is healthy. */
export function healthResponse(
  { method, query }: HttpRequest,
  reason: string | null,
  isEtcd3 = false,
): HttpResponse {
  if (reason === null || (method === "GET" && new URLSearchParams(query).get("serializable") === "true"))
    return isEtcd3 ? ETCD3_HEALTHY : HEALTHY;
  return textResponse(503, isEtcd3 ? JSON.stringify({ health: "false", reason }) : '{"health": "false"}');
}

/** Whether the path is `/livez`, `/readyz` or below one of them. */
export function isProbePath(path: string): boolean {
  return PROBE_PATH.test(path);
}

/**
 * Serves `/livez`, `/readyz` and the sub-path of each check in etcd 3.5's format, including the `verbose` and
 * `exclude` parameters. Returns null for any other path.
 */
export function probeResponse(
  { method, path, query }: Pick<HttpRequest, "method" | "path" | "query">,
  checks: ProbeChecks,
): HttpResponse | Promise<HttpResponse> | null {
  const [, probe, only] = PROBE_PATH.exec(path) ?? [];
  if (probe !== "livez" && probe !== "readyz") return null;
  if (only !== undefined && !Object.hasOwn(checks[probe], only)) return notFound();
  if (method !== "GET") return methodNotAllowed("GET");
  const parameters = new URLSearchParams(query);
  const excluded = parameters.getAll("exclude");
  const results = Object.entries(checks[probe])
    .filter(([name]) => (only === undefined ? !excluded.includes(name) : name === only))
    .map(async ([name, check]) => ({ name, reason: await check() }));
  return Promise.all(results).then((all) => {
    const report = all
      .map(({ name, reason }) => (reason === null ? `[+]${name} ok\n` : `[-]${name} failed: ${reason}\n`))
      .join("");
    if (all.some(({ reason }) => reason !== null)) return textResponse(503, report);
    return textResponse(200, parameters.has("verbose") ? `${report}ok` : "ok");
  });
}

/** Returns the checks of a member or gateway. etcd's `data_corruption` is absent: a corrupt member exits. */
export function serverChecks(server: Server): ProbeChecks {
  return {
    livez: {
      // Passes even while the store is loading or has no leader, because a restart would not help.
      serializable_read() {
        server.peek("/0/version");
        return null;
      },
    },
    readyz: {
      async serializable_read() {
        // With an aborted signal, `wait` reports the current state without waiting.
        const rejection = await server.readiness.wait("state", AbortSignal.abort());
        return rejection === null ? null : "keys are not loaded";
      },
      linearizable_read() {
        if (server.isHealthy()) return null;
        return server.leader === "0" ? "etcdserver: no leader" : "raft log is not advancing";
      },
      non_learner: () =>
        server.mode !== "gateway" && server.learners().includes(server.id) ? "member is a learner" : null,
      // If all disks stall, no member is a better choice, and nothing is committed.
      disk() {
        if (server.mode === "gateway") return null;
        const { diskStatus: disk } = server;
        if (disk.waitMs < DISK_WAIT_MAX_MS) return null;
        return server.raftStatus().commit > disk.savedIndex ? "WAL write has not completed" : null;
      },
    },
  };
}
