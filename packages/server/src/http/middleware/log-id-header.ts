// Sends the log ID with watches and with the reads that precede them. A cluster that is created again with the same
// flags has the same cluster ID, so only the log ID shows a client that its index refers to another history.

import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";

const KV_READ = /^\/kv\/(?:watch$|list\/)/;
const V2_READ = /(?:^|&)(?:quorum|wait)=true/;

/** Adds `X-Kv-Log-Id` if the request is such a read. At level 0, v2 responses keep etcd's headers. Hot path. */
export function withLogId(server: Server, request: HttpRequest, response: HttpResponse): HttpResponse {
  if (request.method !== "GET") return response;
  const isNeeded = KV_READ.test(request.path) || (V2_READ.test(request.query) && server.mode === "kv");
  const logId = isNeeded ? server.logId : null;
  return logId ? { ...response, headers: [...response.headers, ["X-Kv-Log-Id", logId]] } : response;
}
