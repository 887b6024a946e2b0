// Holds requests until the member is ready. Neither the body nor the permissions are examined before then.
// Once ready, it costs one field read.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { ReadinessLevel, Readiness } from "../../api/server-api.ts";
import { requestsQuorum } from "../v2/keys/parse-key-request.ts";

/** Wraps `handler` to wait for readiness. The third argument builds the response if the wait fails. */
export function whenReady(
  readiness: Readiness,
  handler: HttpHandler,
  reject: (request: HttpRequest, reason: string) => HttpResponse | Promise<HttpResponse>,
): HttpHandler {
  const handleLater = async (request: HttpRequest): Promise<HttpResponse> => {
    const rejection = await readiness.wait(needOf(request), request.signal);
    return rejection === null ? handler(request) : reject(request, rejection);
  };
  return (request) => (readiness.isReady ? handler(request) : handleLater(request));
}

/**
 * Returns the readiness level that a request needs. The query is parsed, because most clients send
 * `quorum=false` on local reads.
 */
function needOf({ method, path, query }: HttpRequest): ReadinessLevel {
  // A read-only transaction is a POST. Every /kv/ route rejects a write that has this parameter.
  if (path.startsWith("/kv/") && new URLSearchParams(query).get("stale") === "true") return "state";
  const isRead = method === "GET" || method === "HEAD";
  return isRead && !requestsQuorum(query) ? "state" : "log";
}
