// Handles a proxy's requests. It serves its own config and probe endpoints and forwards the rest, with failover.

import { buffer } from "node:stream/consumers";
import { HttpBodyError } from "@kv/rafthttp/http";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { probeResponse } from "@kv/server/internal/member";
import type { ProbeChecks } from "@kv/server/internal/member";
import type { Logger } from "../log/logger.ts";
import type { ProxyEndpoints } from "./endpoints.ts";
import { isReadOnlyTxn, isTxn } from "./read-only-txn.ts";
import { UpstreamError } from "./upstream.ts";
import type { Upstream, UpstreamRequest } from "./upstream.ts";
import { isBudgeted, Upload, withRejection } from "@kv/server/internal/upload";

export interface ProxyHandlerDeps {
  readonly endpoints: Pick<ProxyEndpoints, "available" | "markFailed" | "putLast">;
  readonly upstream: Pick<Upstream, "send" | "hasSent">;
  /** Rejects all requests except GETs, HEADs of raw values and transactions without writes. */
  readonly isReadonly: boolean;
  readonly logger: Logger;
}

/** Request bodies are buffered, because they may have to be resent to another member. */
const BODY_LIMIT_BYTES = 67_108_864;
/** 508 Loop Detected, which members never return. */
const LOOP_STATUS = 508;
const CONFIG_PATH = "/v2/config/local/proxy";
const TEXT_TYPE = ["Content-Type", "text/plain; charset=utf-8"] as const;
const JSON_TYPE = ["Content-Type", "application/json"] as const;
const NO_SNIFF = ["X-Content-Type-Options", "nosniff"] as const;
const NO_ENDPOINTS = failure(503, "zero endpoints currently available");
const WRITE_REJECTED: HttpResponse = { status: 501, headers: [], body: null };

export function proxyHandler(deps: ProxyHandlerDeps): HttpHandler {
  return (request) => {
    // If a member advertises localhost, the proxy ends up sending requests to itself.
    if (deps.upstream.hasSent(request)) return failure(LOOP_STATUS, "request loop detected");
    if (deps.isReadonly && request.method !== "GET" && !isRawHead(request) && !isTxn(request))
      return WRITE_REJECTED;
    if (request.path === CONFIG_PATH) return configResponse(request, deps.endpoints.available);
    // A member's metrics would be mistaken for the proxy's.
    if (request.path === "/metrics") return notFound();
    if (isEventSource(request)) return forwardWithBody(request, deps).then(keepReconnecting);
    return probeResponse(request, proxyChecks(request, deps)) ?? forwardWithBody(request, deps);
  };
}

/** Buffers the body within the upload budget, as a member does, until the response begins. */
async function forwardWithBody(request: HttpRequest, deps: ProxyHandlerDeps): Promise<HttpResponse> {
  if (deps.endpoints.available.length === 0) return NO_ENDPOINTS;
  const upload = isBudgeted(request) ? new Upload(request, BODY_LIMIT_BYTES) : null;
  try {
    return await forward(request, await (upload?.bytes() ?? request.body(BODY_LIMIT_BYTES)), deps);
  } catch (error) {
    if (error instanceof HttpBodyError && error.code === "too_large") return failure(500, error.message);
    const rejected = withRejection([], error);
    if (rejected.length === 0) throw error;
    return { ...failure(503, "too many uploads are in progress"), headers: [JSON_TYPE, ...rejected] };
  } finally {
    upload?.release();
  }
}

/**
 * Returns the checks of /livez and /readyz. Forwarding these paths would restart the proxy whenever the
 * cluster is down, and etcd 2 members do not serve them.
 */
function proxyChecks(probe: HttpRequest, deps: ProxyHandlerDeps): ProbeChecks {
  const get = async (path: string): Promise<string | null> => {
    const { method, headers, remote, signal } = probe;
    const request = {
      method,
      headers,
      remote,
      signal,
      path,
      rawPath: path,
      query: "",
    };
    const { status, body } = await forward(request, new Uint8Array(), deps);
    // A streamed body holds its connection until it is consumed.
    if (body instanceof Object && Symbol.asyncIterator in body) await buffer(body);
    return status === 200 ? null : `GET ${path} through the proxy returned ${status}`;
  };
  return {
    livez: {},
    readyz: { serializable_read: () => get("/version"), linearizable_read: () => get("/health") },
  };
}

async function forward(
  request: UpstreamRequest,
  body: Uint8Array,
  deps: ProxyHandlerDeps,
): Promise<HttpResponse> {
  const candidates = deps.endpoints.available;
  if (candidates.length === 0) return NO_ENDPOINTS;
  if (deps.isReadonly && !isRead(request, body)) return WRITE_REJECTED;
  let triedCount = 0;
  for (const endpoint of candidates) {
    triedCount++;
    try {
      const response = await deps.upstream.send(endpoint, request, body);
      if (response.status !== LOOP_STATUS) return response;
      deps.logger.error("a member's advertised client URL points to this proxy", {
        code: "proxy-loop",
        endpoint,
      });
      deps.endpoints.markFailed(endpoint);
    } catch (error) {
      // The client disconnected before the response headers, which even a watch receives immediately.
      if (request.signal.aborted) deps.endpoints.putLast(endpoint);
      if (!(error instanceof UpstreamError)) throw error;
      deps.logger.warn(`failed to direct request to ${endpoint}: ${error.message}`, error.fields);
      if (!error.isMemberAlive) deps.endpoints.markFailed(endpoint);
      // Never resend a write that may have been applied; the client must decide.
      if (error.mayHaveBeenSent && !isRead(request, body)) break;
    }
  }
  return failure(502, `unable to get response from ${triedCount} endpoint(s)`);
}

/** A read-only proxy rejects other HEADs, as etcd's does. */
function isRawHead({ method, path }: HttpRequest): boolean {
  return method === "HEAD" && path.startsWith("/kv/raw/");
}

function isEventSource(request: HttpRequest): boolean {
  const isWatch = request.method === "GET" && request.path === "/kv/watch";
  return isWatch && request.header("accept") === "text/event-stream";
}

/** Reports an outage as a `closed` event, because an EventSource never reconnects after an error status. */
function keepReconnecting(response: HttpResponse): HttpResponse {
  const isOwnFailure = typeof response.body === "string" && response.status >= 502;
  if (!isOwnFailure) return response;
  return {
    status: 200,
    headers: [
      ["Content-Type", "text/event-stream"],
      ["Cache-Control", "no-store"],
    ],
    body: 'event: closed\ndata: {"reason":"unavailable"}\n\n',
  };
}

function isRead(request: Pick<HttpRequest, "method" | "path">, body: Uint8Array): boolean {
  return request.method === "GET" || request.method === "HEAD" || (isTxn(request) && isReadOnlyTxn(body));
}

function configResponse(request: HttpRequest, endpoints: readonly string[]): HttpResponse {
  if (request.method !== "GET") {
    return { status: 405, headers: [["Allow", "GET"], TEXT_TYPE, NO_SNIFF], body: "Method Not Allowed\n" };
  }
  return { status: 200, headers: [TEXT_TYPE], body: `${JSON.stringify({ endpoints })}\n` };
}

function notFound(): HttpResponse {
  return { status: 404, headers: [TEXT_TYPE, NO_SNIFF], body: "404 page not found\n" };
}

function failure(status: number, reason: string): HttpResponse {
  return { status, headers: [JSON_TYPE], body: JSON.stringify({ message: `proxy: ${reason}` }) };
}
