// What a member is asked before it knows what its cluster has agreed on waits; nothing is read of a request, and
// nobody's rights are looked at, until then. Hot path: afterwards it costs one look at a field.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Need, Readiness } from "../server-api.ts";
import { asksForQuorum } from "./keys/parse-key-request.ts";

/** A handler that waits with each request as long as it has to; `refuse` answers those that waited for nothing. */
export function whenReady(
  readiness: Readiness,
  handler: HttpHandler,
  refuse: (request: HttpRequest, why: string) => HttpResponse | Promise<HttpResponse>,
): HttpHandler {
  const handleLater = async (request: HttpRequest): Promise<HttpResponse> => {
    const refusal = await readiness.wait(needOf(request), request.signal);
    return refusal === null ? handler(request) : refuse(request, refusal);
  };
  return (request) => (readiness.isReady ? handler(request) : handleLater(request));
}

/** A read with `quorum` is decided by the others too. Most clients say `quorum=false` with each other one. */
function needOf({ method, query }: HttpRequest): Need {
  const isRead = method === "GET" || method === "HEAD";
  return isRead && !asksForQuorum(query) ? "state" : "log";
}
