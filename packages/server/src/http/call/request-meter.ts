// Counts every response of the client handler, by route for the metrics and by client for `GET /kv/top`. A route of
// the route table is named after its declaration and is also timed; /v2/keys has etcd's own histogram. Hot path.

import { verifiedUser } from "@kv/http/internal/runtime";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { ClientCounter, ClientTracker } from "../../api/usage-api.ts";
import type { RouteCounts, RouteMetrics } from "../../stats/route-metrics.ts";

const ROUTED: unique symbol = Symbol("routed");

/** What the router and the handler know about a request. */
interface Routed {
  readonly route: string;
  /** Null if the duration is up to the client. */
  startMs: number | null;
  isRead: boolean;
}

type MeteredRequest = HttpRequest & { [ROUTED]?: Routed; readonly output?: { readonly destroyed: boolean } };
type FastPath = NonNullable<HttpResponse["again"]>;

/** Names the route that serves a request, and starts timing it. */
export function markRoute(request: MeteredRequest, route: string): void {
  if (Object.isExtensible(request)) request[ROUTED] = { route, startMs: performance.now(), isRead: false };
}

/** Marks a POST that writes nothing. */
export function markRead(request: MeteredRequest): void {
  if (request[ROUTED] !== undefined) request[ROUTED].isRead = true;
}

/** Reports whether `markRead` has been called. */
export function isMarkedRead(request: MeteredRequest): boolean {
  return request[ROUTED]?.isRead === true;
}

/** The request accounting of one client handler. */
export class RequestMeter {
  readonly #routes: RouteMetrics;
  readonly #clients: ClientTracker | undefined;
  readonly #resourceOf: (path: string) => string;

  /** `resourceOf` maps a path outside the route table to one of a fixed set of names. */
  constructor(
    routes: RouteMetrics,
    clients: ClientTracker | undefined,
    resourceOf: (path: string) => string,
  ) {
    this.#routes = routes;
    this.#clients = clients;
    this.#resourceOf = resourceOf;
  }

  /** Counts a response, and returns it with a fast path that counts too. */
  count(request: MeteredRequest, response: HttpResponse): HttpResponse {
    const { status, headers, body, again } = response;
    const routed = request[ROUTED];
    const counts = this.#routes.of(routed?.route ?? this.#resourceOf(request.path));
    counts.count(status);
    if (routed !== undefined && routed.startMs !== null)
      counts.durations.observe((performance.now() - routed.startMs) / 1_000);
    const client = this.#clients?.counterOf(request, verifiedUser(request));
    if (client !== undefined) {
      client.count(isWrite(request.method) && routed?.isRead !== true, isError(status));
      const watch = typeof body === "object" && body !== null && "reservedBytes" in body ? body : null;
      if (request.output === undefined) client.watch = watch;
      else if (watch !== null) client.addCall(watch, request.output);
    }
    if (again === undefined) return response;
    return { status, headers, body, again: counting(again, counts, client, routed !== undefined) };
  }

  /** Counts a blocking query as a watch until its response. */
  blocked(request: MeteredRequest, reservedBytes: number): void {
    if (request[ROUTED] !== undefined) request[ROUTED].startMs = null;
    const client = this.#clients?.counterOf(request, verifiedUser(request));
    if (request.output !== undefined) client?.addCall({ reservedBytes }, request.output);
    else if (client !== undefined) client.watch = { reservedBytes };
  }
}

function counting(
  again: FastPath,
  counts: RouteCounts,
  client: ClientCounter | undefined,
  isTimed: boolean,
): FastPath {
  return (target) => {
    const response = again(target);
    if (response === null) return null;
    counts.count(response.status);
    // A fast path is far below the smallest bucket, so it is not worth two clock readings.
    if (isTimed) counts.durations.observe(0);
    client?.count(false, false);
    return response;
  };
}

function isWrite(method: string): boolean {
  return method === "PUT" || method === "POST" || method === "DELETE";
}

/** A missing key and a failed condition are ordinary results. */
function isError(status: number): boolean {
  return status >= 400 && status !== 404 && status !== 412;
}
