// One request to the /kv/ API, with the operations that all routes share.

import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { EtcdError } from "@kv/store";
import { assert } from "../../errors/assert.ts";
import { OPEN, type Identity } from "../../auth/authorizer.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import type { LocalState } from "../../api/local-state.ts";
import { clusterIdHeader, JSON_TYPE, withRecoveryEpoch } from "../encoding/responses.ts";
import { Caller } from "../call/caller.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { Dialect, KvDeps } from "./route.ts";
import { describeError, errorStatus, withRejection } from "../../errors/rejection.ts";
import { challengeFor } from "./challenge.ts";

const JSON_HEADERS = [JSON_TYPE];
let lastClusterId = clusterIdHeader("");

/** The argument of a route's handler. */
export class KvCall {
  readonly request: HttpRequest;
  /** The decoded path parameter, or "" if there is none. For `/*` it starts with a slash. */
  readonly param: string;
  /** A handler clears this if the request is routine and needs no audit line. */
  isAudited = true;
  readonly #deps: KvDeps;
  readonly #dialect: Dialect | undefined;
  #caller: Caller | null;
  /** A request that fails at a read barrier has written nothing, whatever its method. */
  #isAtBarrier = false;

  constructor(request: HttpRequest, param: string, deps: KvDeps, dialect?: Dialect) {
    this.#dialect = dialect;
    this.request = request;
    this.param = param;
    this.#deps = deps;
    this.#caller = deps.authorizer.isEnabled ? null : new Caller(OPEN, deps.authorizer, request);
  }

  /** The local store, if the server has one. */
  get store(): LocalState["store"] | undefined {
    return this.#deps.server.localState?.store;
  }

  /** The caller, with its permissions as of the last authentication. */
  get caller(): Caller {
    assert(this.#caller !== null, "a public route has no caller");
    return this.#caller;
  }

  /**
   * Authenticates the request against the current users and roles. The router has done so just before it
   * calls the handler, which needs this only after it has waited.
   *
   * @throws {EtcdError} 110 if the credentials are invalid.
   */
  async authenticate(): Promise<Caller> {
    this.#caller = new Caller(await this.identify(), this.#deps.authorizer, this.request);
    return this.#caller;
  }

  /** Verifies the request's credentials. */
  protected identify(): Promise<Identity> {
    const { request } = this;
    const authorization = this.#dialect
      ? this.#dialect.authorization(request)
      : request.header("authorization");
    return this.#deps.authorizer.identify(authorization, request);
  }

  /**
   * Waits until a local read is linearizable. Check permissions again afterwards, because a revocation may
   * have been applied meanwhile.
   *
   * @throws {EtcdError | KvError} 300 on timeout, or 605 if the server has no read barrier.
   */
  async readBarrier(): Promise<void> {
    const { server } = this.#deps;
    if (server.readBarrier === undefined) throw new KvError(KvErrorCode.Unsupported, "linearizable reads");
    this.#isAtBarrier = true;
    await server.readBarrier(this.request);
    this.#isAtBarrier = false;
  }

  /**
   * Authorizes a local read. Unless `stale` is set, it then waits for the read barrier and authorizes again.
   * Returns the caller as of the last check.
   *
   * @param authorize Throws if the caller lacks a permission.
   */
  async prepareRead(stale: boolean, authorize: (caller: Caller) => void): Promise<Caller> {
    authorize(this.caller);
    if (!stale) {
      await this.readBarrier();
      if (this.isAuthenticated) authorize(await this.authenticate());
    }
    return this.caller;
  }

  /** Whether auth is enabled, or was at the last authentication. If not, `authenticate` changes nothing. */
  get isAuthenticated(): boolean {
    return this.#deps.authorizer.isEnabled || this.caller.identity !== OPEN;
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
    const message = describeError(error, method !== "GET" && method !== "HEAD" && !this.#isAtBarrier);
    const isPath = etcdCause === KEYS_NAMESPACE || etcdCause.startsWith(`${KEYS_NAMESPACE}/`);
    const cause = (isPath ? clientKey(etcdCause) : etcdCause).toWellFormed() || undefined;
    const status = error instanceof KvError ? error.status : errorStatus(error);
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
