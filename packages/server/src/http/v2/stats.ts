// Handlers for /v2/stats/self, /v2/stats/leader and /v2/stats/store.

import { quoteJson, statsToJson } from "@kv/store/internal";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import type { FollowerStats, SelfStats, Server } from "../../api/server-api.ts";
import { compareBytewise } from "../../cluster/urls.ts";
import { JSON_TYPE, messageResponse, methodNotAllowed } from "../encoding/responses.ts";
import { formatDuration, formatLocalTime } from "./go-format.ts";

/** Serves `/v2/stats/self`. */
export function selfStatsHandler(server: Server, deps: { readonly now: () => bigint }): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    const nowMs = Number(deps.now() / 1_000_000n);
    return json(selfStatsJson(server.selfStats(), nowMs));
  };
}

/** Serves `/v2/stats/leader`. Returns 403 on a follower. */
export function leaderStatsHandler(server: Server): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    const followers = server.leaderStats();
    if (followers === null) return messageResponse(403, "not current leader");
    const listed = [...followers]
      .toSorted(([a], [b]) => compareBytewise(a, b))
      .map(([id, stats]) => `"${id}":${followerJson(stats)}`);
    return json(`{"leader":"${server.id}","followers":{${listed.join(",")}}}`);
  };
}

/** Serves `/v2/stats/store`. */
export function storeStatsHandler(server: Server): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    return json(statsToJson(server.storeStats()));
  };
}

function json(body: string): HttpResponse {
  return { status: 200, headers: [JSON_TYPE], body };
}

/** Serializes the statistics, omitting zero rates. */
function selfStatsJson(stats: SelfStats, nowMs: number): string {
  const uptimeMs = Math.max(0, nowMs - stats.leaderStartTimeMs);
  return (
    `{"name":${quoteJson(stats.name)},"id":"${stats.id}","state":"${stats.state}"` +
    `,"startTime":"${formatLocalTime(stats.startTimeMs)}"` +
    `,"leaderInfo":{"leader":"${stats.leader}","uptime":"${formatDuration(uptimeMs)}"` +
    `,"startTime":"${formatLocalTime(stats.leaderStartTimeMs)}"}` +
    `,"recvAppendRequestCnt":${stats.recvAppendRequestCount}` +
    rateJson("recvPkgRate", stats.recvPackageRate) +
    rateJson("recvBandwidthRate", stats.recvBandwidthRate) +
    `,"sendAppendRequestCnt":${stats.sendAppendRequestCount}` +
    rateJson("sendPkgRate", stats.sendPackageRate) +
    `${rateJson("sendBandwidthRate", stats.sendBandwidthRate)}}`
  );
}

function rateJson(name: string, rate: number): string {
  return rate === 0 ? "" : `,"${name}":${rate}`;
}

function followerJson(stats: FollowerStats): string {
  const { current, average, standardDeviation, minimum, maximum } = stats.latency;
  return (
    `{"latency":{"current":${current},"average":${average},"standardDeviation":${standardDeviation}` +
    `,"minimum":${minimum},"maximum":${maximum}},"counts":{"fail":${stats.fail},"success":${stats.success}}}`
  );
}
