// CORS middleware: adds Access-Control headers to the responses of another handler.

import type { HttpHandler, HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { ACCEPT_EXPOSED } from "../encoding/responses.ts";
import { WRITE_ID_HEADER } from "../encoding/write-id.ts";

const ANY = "*";

/** Lets a page send conditional requests for raw values. */
const ALLOW_CONDITIONS = [
  ["Access-Control-Allow-Headers", "if-match, if-none-match"],
  ["Access-Control-Expose-Headers", "ETag"],
] as const;

/** Lets a page resume a watch stream. The headers of other paths must stay identical to etcd's. */
const ALLOW_LAST_EVENT_ID = ["Access-Control-Allow-Headers", "last-event-id"] as const;

/** Matches the names of the headers that this middleware adds. */
const OF_CORS = /^access-control-allow-(?:methods|origin|headers)$/i;

const EXPOSE = [
  "Access-Control-Expose-Headers",
  "X-Etcd-Index, X-Etcd-Cluster-Id, X-Raft-Index, X-Raft-Term, X-Kv-Rejected, X-Kv-Recovery-Epoch, X-Kv-Login, X-Kv-Log-Id, X-Kv-Write",
] as const;

/**
 * Wraps `handler` so that browsers may call it from `origins`, which are exact strings or `*` for any origin.
 * Returns `handler` itself if `origins` is empty. Requests are always forwarded, because the browser enforces
 * CORS.
 */
export function withCors(handler: HttpHandler, origins: readonly string[]): HttpHandler {
  if (origins.length === 0) return handler;
  const headersOf = originHeaders(origins);
  return (request) => {
    const allowed = headersOf(request.header("origin") ?? "");
    const response = handler(request);
    if (allowed === null) return response;
    const exposed = request.header("accept")?.startsWith(ACCEPT_EXPOSED) ? [...allowed, EXPOSE] : allowed;
    let headers = request.path === "/kv/watch" ? [...exposed, ALLOW_LAST_EVENT_ID] : exposed;
    if (request.path.startsWith("/kv/raw/")) headers = [...exposed, ...ALLOW_CONDITIONS];
    if (request.header("access-control-request-headers")?.includes(WRITE_ID_HEADER))
      headers = [...headers, ["Access-Control-Allow-Headers", WRITE_ID_HEADER]];
    return response instanceof Promise
      ? response.then((later) => withHeaders(later, headers))
      : withHeaders(response, headers);
  };
}

/**
 * Returns a function that maps a request's Origin to its CORS headers, or to null if the origin is not
 * allowed.
 */
function originHeaders(origins: readonly string[]): (origin: string) => HttpHeaders | null {
  if (origins.includes(ANY)) {
    const forAll = corsHeaders(ANY);
    return () => forAll;
  }
  const known = new Map(origins.map((origin) => [origin, corsHeaders(origin)]));
  return (origin) => known.get(origin) ?? null;
}

function corsHeaders(origin: string): HttpHeaders {
  return [
    ["Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"],
    ["Access-Control-Allow-Origin", origin],
    ["Access-Control-Allow-Headers", "accept, content-type, authorization"],
  ];
}

/**
 * Sets the CORS headers, replacing existing ones. A proxy or gateway forwards the upstream server's headers,
 * and browsers reject a response with two allowed origins even if they are identical.
 */
function withHeaders(response: HttpResponse, added: HttpHeaders): HttpResponse {
  const others = response.headers.filter(([name]) => !OF_CORS.test(name));
  const { status, body, trailers } = response;
  return { status, headers: [...others, ...added], body, ...(trailers && { trailers }) };
}
