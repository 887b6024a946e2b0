// Routes a gateway's key and auth requests: to its own handler if the keys are in v3, or to etcd's v2 API
// until they are migrated.

import type { Api, Gateway } from "@kv/gateway";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { forwardWatch } from "./forward-watch.ts";
import { UpstreamError } from "../proxy/upstream.ts";
import type { Upstream } from "../proxy/upstream.ts";

/** The handlers for the two sides of a cutover. */
export interface Handlers {
  readonly local: HttpHandler;
  /** Forwards a request to etcd's client URLs. */
  readonly forward: HttpHandler;
}

/** How long a failed endpoint is tried last. */
const FAILED_MS = 5_000;

const KEYS_OR_USERS = /^\/v2\/(?:keys|auth)(?:\/|$)/;

/** The routes outside /v2 that use keys or users. etcd has none of them, so they cannot be forwarded. */
const LOCAL_ONLY = /^\/(?:kv\/|v1\/kv(?:\/|$)|ui\/api\/)/;

const NOT_MIGRATED_REASON = "the keys are still in etcd's v2 store; this route works once they are migrated";

const NOT_MIGRATED: HttpResponse = {
  status: 503,
  headers: [["Content-Type", "application/json"]],
  body: `{"message":"${NOT_MIGRATED_REASON}"}\n`,
};

const NOT_FOUND: HttpResponse = {
  status: 404,
  headers: [["Content-Type", "text/plain; charset=utf-8"]],
  body: `${NOT_MIGRATED_REASON}\n`,
};

const WAIT = /(?:^|&)wait=(?:true|1|t)/i;
const QUORUM = /(?:^|&)quorum=(?:true|1|t)/i;

/** Returns a handler that routes each request according to the gateway's cutover gate. */
export function throughGate(
  { gate, readiness }: Pick<Gateway, "gate" | "readiness">,
  handlers: Handlers,
): HttpHandler {
  const { local, forward } = handlers;

  const dispatch = async (api: Api | null, request: HttpRequest): Promise<HttpResponse> => {
    if (api === null)
      return errorResponse(request, "keys are being migrated, or the gateway cannot reach etcd");
    try {
      if (api === "v3") return await local(request);
      return LOCAL_ONLY.test(request.path) ? notMigrated(request) : await forward(request);
    } finally {
      gate.leave();
    }
  };

  /**
   * Drops a held write if its client has disconnected. The client may have retried on another gateway, and
   * the old write could overwrite the newer value.
   */
  const dispatchHeld = (api: Api | null, request: HttpRequest): Promise<HttpResponse> | HttpResponse => {
    if (!request.signal.aborted) return dispatch(api, request);
    if (api !== null) gate.leave();
    return errorResponse(request, "client disconnected during key migration");
  };

  const gated: HttpHandler = (request) => {
    const api = gate.enter();
    return api instanceof Promise
      ? api.then((later) => dispatchHeld(later, request))
      : dispatch(api, request);
  };

  const route: HttpHandler = (request) => {
    if (needsGate(request)) return gated(request);
    // A forwarded watch ends at cutover, so that the client reissues it against the migrated keys.
    if (gate.api === "v2")
      return WAIT.test(request.query) ? forwardWatch(forward, request, gate.switched) : forward(request);
    const response = local(request);
    return response instanceof Promise ? response : guardFastPath(response);
  };

  const routeLocal: HttpHandler = (request) => {
    if (gate.api === "v2") return notMigrated(request);
    return mayWrite(request) ? gated(request) : local(request);
  };

  /** Disables the GET fast path, which bypasses this router, once the keys move back to v2. */
  const guardFastPath = (response: HttpResponse): HttpResponse => {
    const { status, headers, body, again } = response;
    if (again === undefined) return response;
    return { status, headers, body, again: (rawPath) => (gate.api === "v3" ? again(rawPath) : null) };
  };

  return (request) => {
    const serve = KEYS_OR_USERS.test(request.path)
      ? route
      : LOCAL_ONLY.test(request.path)
        ? routeLocal
        : null;
    if (serve === null || request.method === "OPTIONS") return local(request);
    if (readiness.isReady) return serve(request);
    return readiness
      .wait("state", request.signal)
      .then((reason) => (reason === null ? serve(request) : errorResponse(request, reason)));
  };
}

/** etcd's client URLs in the configured order, with recently failed ones last. */
export class EtcdEndpoints {
  readonly #urls: readonly string[];
  readonly #failedAtMs = new Map<string, number>();

  constructor(urls: readonly string[]) {
    this.#urls = urls;
  }

  get available(): readonly string[] {
    if (this.#failedAtMs.size === 0) return this.#urls;
    const since = performance.now() - FAILED_MS;
    const hasFailed = (url: string): boolean =>
      (this.#failedAtMs.get(url) ?? Number.NEGATIVE_INFINITY) > since;
    return [...this.#urls.filter((url) => !hasFailed(url)), ...this.#urls.filter(hasFailed)];
  }

  markFailed(url: string): void {
    this.#failedAtMs.set(url, performance.now());
  }

  /** Deprioritizes an endpoint that had not responded when the client disconnected. */
  putLast(url: string): void {
    this.markFailed(url);
  }
}

/**
 * Treats a member with the v2 API disabled as unreachable, because clients would read its 404 as "key not
 * found". A real v2 404 has a JSON body.
 */
export function requireV2Api(
  upstream: Pick<Upstream, "send" | "hasSent">,
): Pick<Upstream, "send" | "hasSent"> {
  return {
    hasSent: (request) => upstream.hasSent(request),
    async send(endpoint, request, body) {
      const response = await upstream.send(endpoint, request, body);
      if (!request.path.startsWith("/v2/keys") || !isNonV2NotFound(response)) return response;
      const fields = { code: "etcd-v2-api-disabled" };
      throw new UpstreamError("v2 API is disabled", { mayHaveBeenSent: false, cause: null, fields });
    },
  };
}

/**
 * Replaces the cluster ID in etcd's responses with the gateway's. Clients such as python-etcd fail one
 * request when the ID changes, even if the write succeeded, and a lock that it created then stays until its
 * TTL expires.
 */
export function withClusterId(forward: HttpHandler, clusterId: string): HttpHandler {
  return async (request) => {
    const response = await forward(request);
    const headers = response.headers.map(([name, value]): readonly [string, string] =>
      /^x-etcd-cluster-id$/i.test(name) ? [name, clusterId] : [name, value],
    );
    return { ...response, headers };
  };
}

/**
 * Recognizes a 404 that is not from the v2 API. A streamed body never matches, because it must be consumed.
 */
function isNonV2NotFound({ status, headers, body }: HttpResponse): boolean {
  if (status !== 404 || !(body instanceof Uint8Array)) return false;
  return !headers.some(([name, value]) => /^content-type$/i.test(name) && /^application\/json/i.test(value));
}

/**
 * Reports whether a request must pass the gate. This includes quorum reads, which must see the latest write.
 */
function needsGate({ method, query }: HttpRequest): boolean {
  if (method === "GET") return query !== "" && QUORUM.test(query);
  return method !== "HEAD";
}

/** Reports whether a request outside /v2 may write. A stale transaction can only read. */
function mayWrite({ method, path, query }: HttpRequest): boolean {
  return method !== "GET" && method !== "HEAD" && !(path === "/kv/txn" && query === "stale=true");
}

/** Gives /kv/ the status that etcd does, so that clients use v2. Consul's clients would read a 404 as "no keys". */
function notMigrated({ path }: HttpRequest): HttpResponse {
  return path.startsWith("/kv/") ? NOT_FOUND : NOT_MIGRATED;
}

function errorResponse({ path }: HttpRequest, reason: string): HttpResponse {
  const cause = reason.startsWith("etcdserver: ") ? reason : `etcdserver: ${reason}`;
  const error = {
    errorCode: 300,
    message: path.startsWith("/kv/") ? cause : "Raft Internal Error",
    cause,
    index: 0,
  };
  return { status: 500, headers: [["Content-Type", "application/json"]], body: `${JSON.stringify(error)}\n` };
}
