// GET /health: reports whether this member has a leader and its raft log is advancing. It responds
// immediately from local state, whereas etcd 2.3.8 takes 250 ms.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Server } from "../server-api.ts";
import { methodNotAllowed, TEXT_TYPE, textResponse } from "./responses.ts";

/** Serves `/health`. */
export function healthHandler(server: Server): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    if (!server.isHealthy()) return textResponse(503, '{"health": "false"}');
    return { status: 200, headers: [TEXT_TYPE], body: '{"health": "true"}' };
  };
}
