// One request to a declared route, with the responses that all routes share.

import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { EtcdError } from "@kv/store";
import type { Identity } from "../../auth/access/identity.ts";
import type { KvError } from "../../errors/kv-error.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { clusterIdHeader, JSON_TYPE, withRecoveryEpoch } from "../encoding/responses.ts";
import { Call } from "../call/call.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { Dialect, Route, RouteDeps } from "./route.ts";
import { describeError, errorStatus, withRejection } from "../../errors/rejection.ts";
import { challengeFor } from "./challenge.ts";

const JSON_HEADERS = [JSON_TYPE];
let lastClusterId = clusterIdHeader("");

/** The argument of a route's handler. */
export class RouteCall extends Call {
  /** The decoded path parameter, or "" if there is none. For `/*` it starts with a slash. */
  readonly param: string;
  /** A handler clears this if the request is routine and needs no audit line. */
  isAudited = true;
  readonly #deps: RouteDeps;
  readonly #dialect: Dialect | undefined;

  constructor(request: HttpRequest, param: string, { access, dialect }: Route, deps: RouteDeps) {
    super(request, access, deps);
    this.#dialect = dialect;
    this.param = param;
    this.#deps = deps;
  }

  protected override identify(): Promise<Identity> {
    const { request } = this;
    const authorization = this.#dialect
      ? this.#dialect.authorization(request)
      : request.header("authorization");
    return this.#deps.authorizer.identify(authorization, request);
  }

  /** Returns a JSON response. */
  json(value: object, status: number = 200): HttpResponse {
    return this.jsonText(JSON.stringify(value), status);
  }

  /** Returns a response for JSON that is already serialized. */
  jsonText(text: string, status: number = 200): HttpResponse {
    return { status, headers: this.headers(JSON_HEADERS, this.#deps.server.etcdIndex), body: `${text}\n` };
  }

  /** Returns an error in the v2 format, followed by the fields of `extra`. */
  error(error: EtcdError | KvError, extra: object = {}): HttpResponse {
    if (this.#dialect) return this.#dialect.error(error);
    const { errorCode, etcdCause, index } = error;
    const { method } = this.request;
    const message = describeError(error, method !== "GET" && method !== "HEAD" && !this.isAtBarrier);
    const isPath = etcdCause === KEYS_NAMESPACE || etcdCause.startsWith(`${KEYS_NAMESPACE}/`);
    const cause = (isPath ? clientKey(etcdCause) : etcdCause).toWellFormed() || undefined;
    const status = errorStatus(error);
    const constant = status === 401 ? [JSON_TYPE, ...challengeFor(this.request)] : JSON_HEADERS;
    return {
      status,
      headers: withRejection(this.headers(constant, index), error),
      body: `${JSON.stringify({ errorCode, message, cause, index, ...extra })}\n`,
    };
  }

  /** Returns `constant`, the cluster ID and the index. The engine serializes a repeated header object only once. */
  headers(constant: HttpHeaders, etcdIndex: number): HttpHeaders {
    const { clusterId, recoveryEpoch } = this.#deps.server;
    if (lastClusterId[1] !== clusterId) lastClusterId = clusterIdHeader(clusterId);
    return withRecoveryEpoch(
      constant.toSpliced(constant.length, 0, lastClusterId, ["X-Etcd-Index", String(etcdIndex)]),
      recoveryEpoch,
    );
  }
}

/** Returns the constant headers of a response that proxies must neither cache nor buffer. */
export function streamHeaders(type: string): HttpHeaders {
  return [
    ["Content-Type", type],
    ["Cache-Control", "no-store"],
    ["X-Accel-Buffering", "no"],
  ];
}
