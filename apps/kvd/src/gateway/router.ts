// Where a gateway has requests answered that are about keys, users and roles: from the v3 keys, or by etcd's own v2 API
// as long as the keys are there. Hot path.

import type { Api, Gateway } from "@kv/gateway";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { passPollOn } from "./passed-polls.ts";
import { UpstreamError } from "./proxy/upstream.ts";
import type { Upstream } from "./proxy/upstream.ts";

/** The two that answer. */
export interface Answering {
  readonly own: HttpHandler;
  /** Passes a request on to etcd's client URLs. */
  readonly passOn: HttpHandler;
}

/** How long an endpoint that has failed is asked after the others. */
const FAILED_MS = 5_000;

const KEYS_OR_USERS = /^\/v2\/(?:keys|auth)(?:\/|$)/;

const WAIT = /(?:^|&)wait=(?:true|1|t)/i;
const QUORUM = /(?:^|&)quorum=(?:true|1|t)/i;

/** Puts the gate of a gateway before both. */
export function throughGate(
  { gate, readiness }: Pick<Gateway, "gate" | "readiness">,
  handlers: Answering,
): HttpHandler {
  const { own, passOn } = handlers;

  const answerFrom = async (api: Api | null, request: HttpRequest): Promise<HttpResponse> => {
    if (api === null) return refusal("keys are being moved, or this gateway has lost etcd");
    try {
      return await (api === "v3" ? own : passOn)(request);
    } finally {
      gate.leave();
    }
  };

  /** A client that has given up meanwhile may have written anew through another gateway, and that must not be undone. */
  const answerHeld = (api: Api | null, request: HttpRequest): Promise<HttpResponse> | HttpResponse => {
    if (!request.signal.aborted) return answerFrom(api, request);
    if (api !== null) gate.leave();
    return refusal("the client has gone while keys were being moved");
  };

  const answer: HttpHandler = (request) => {
    if (mayChange(request)) {
      const api = gate.enter();
      return api instanceof Promise
        ? api.then((later) => answerHeld(later, request))
        : answerFrom(api, request);
    }
    // Who waits for a change has to ask again, elsewhere, when the keys have moved.
    if (gate.api === "v2")
      return WAIT.test(request.query) ? passPollOn(passOn, request, gate.switched) : passOn(request);
    const response = own(request);
    return response instanceof Promise ? response : asLongAsHere(response);
  };

  /** What answers later requests without asking here must not outlast a move. */
  const asLongAsHere = (response: HttpResponse): HttpResponse => {
    const { status, headers, body, again } = response;
    if (again === undefined) return response;
    return { status, headers, body, again: (rawPath) => (gate.api === "v3" ? again(rawPath) : null) };
  };

  return (request) => {
    if (!KEYS_OR_USERS.test(request.path) || request.method === "OPTIONS") return own(request);
    if (readiness.isReady) return answer(request);
    return readiness
      .wait("state", request.signal)
      .then((reason) => (reason === null ? answer(request) : refusal(reason)));
  };
}

/** etcd's client URLs in their order; those that have failed lately come last. */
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

  /** For one that has kept a client waiting until it left. */
  putLast(url: string): void {
    this.markFailed(url);
  }
}

/**
 * Takes a member whose v2 API is off for one that gives no answer: its 404 would say that a key is gone. Those about keys
 * are JSON.
 */
export function onlyWithV2(upstream: Pick<Upstream, "send" | "hasSent">): Pick<Upstream, "send" | "hasSent"> {
  return {
    hasSent: (request) => upstream.hasSent(request),
    async send(endpoint, request, body) {
      const answer = await upstream.send(endpoint, request, body);
      if (!request.path.startsWith("/v2/keys") || !isForeign404(answer)) return answer;
      const cure = "start it with --enable-v2, or move the keys with 'kvctl gateway to-v3 --data-dir'";
      throw new UpstreamError(`its v2 API is off: ${cure}`, { mayHaveBeenSent: false, cause: null });
    },
  };
}

/**
 * Gives what etcd answers the cluster id that the gateway's own answers have. Clients as python-etcd fail when it changes, once
 * each, also where the write was carried out: a lock that it made stays until its TTL is over.
 */
export function withClusterId(passOn: HttpHandler, clusterId: string): HttpHandler {
  return async (request) => {
    const response = await passOn(request);
    const headers = response.headers.map(([name, value]): readonly [string, string] =>
      /^x-etcd-cluster-id$/i.test(name) ? [name, clusterId] : [name, value],
    );
    return { ...response, headers };
  };
}

/** A short one: a longer body is still on its way, and somebody has to read it. */
function isForeign404({ status, headers, body }: HttpResponse): boolean {
  if (status !== 404 || !(body instanceof Uint8Array)) return false;
  return !headers.some(([name, value]) => /^content-type$/i.test(name) && /^application\/json/i.test(value));
}

/** A read with a quorum is one of them: it must not miss what was written last. */
function mayChange({ method, query }: HttpRequest): boolean {
  if (method === "GET") return query !== "" && QUORUM.test(query);
  return method !== "HEAD";
}

function refusal(reason: string): HttpResponse {
  const cause = reason.startsWith("etcdserver: ") ? reason : `etcdserver: ${reason}`;
  const error = { errorCode: 300, message: "Raft Internal Error", cause, index: 0 };
  return { status: 500, headers: [["Content-Type", "application/json"]], body: `${JSON.stringify(error)}\n` };
}
