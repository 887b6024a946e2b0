// One request to the /kv/ API, with the operations that all routes share.

import { HttpBodyError, type HttpHeaders, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { statusOf, type EtcdError } from "@kv/store";
import type { z } from "zod";
import { KvError, KvErrorCode } from "../../kv-error.ts";
import { KEYS_NAMESPACE } from "../v2/keys/parse-key-request.ts";
import { clusterIdHeader, JSON_TYPE } from "../responses.ts";
import { Upload } from "../upload.ts";
import { Caller } from "./caller.ts";
import { clientKey } from "./coding.ts";
import { parseBody, parseQuery } from "./params.ts";
import type { KvDeps } from "./route.ts";

/** Enough for any body that carries no values. */
const SMALL_BODY_BYTES = 65_536;

/** The argument of a route's handler. */
export class KvCall {
  readonly request: HttpRequest;
  /** The decoded path parameter, or "" if there is none. For `/*` it starts with a slash. */
  readonly param: string;
  readonly #deps: KvDeps;
  #upload: Upload | null = null;

  constructor(request: HttpRequest, param: string, deps: KvDeps) {
    this.request = request;
    this.param = param;
    this.#deps = deps;
  }

  /**
   * Returns the query parameters. Use a strict schema, so that unknown parameters are rejected.
   *
   * @throws {EtcdError} 209.
   */
  query<T>(schema: z.ZodType<T>): T {
    return parseQuery(this.request.query, schema);
  }

  /**
   * Reads the JSON body. A large body counts against the upload budget until the handler returns.
   *
   * @throws {EtcdError | KvError} 209, or 602 if the body is longer than `limitBytes`.
   */
  async body<T>(schema: z.ZodType<T>, limitBytes: number = SMALL_BODY_BYTES): Promise<T> {
    this.#upload = new Upload(this.request, limitBytes);
    try {
      return parseBody(Buffer.from(await this.#upload.latin1(), "latin1"), schema);
    } catch (error) {
      if (!(error instanceof HttpBodyError) || error.code !== "too_large") throw error;
      throw new KvError(KvErrorCode.LimitExceeded, `the body is longer than ${limitBytes} bytes`);
    }
  }

  /**
   * Authenticates the request against the current users and roles.
   *
   * @throws {EtcdError} 110 if the credentials are invalid.
   */
  async caller(): Promise<Caller> {
    const { guard } = this.#deps;
    const { request } = this;
    return new Caller(await guard.identify(request.header("authorization"), request), guard, request);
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
    await server.readBarrier(this.request);
  }

  /**
   * Authorizes a local read. Unless `stale` is set, it then waits for the read barrier and authorizes again.
   * Returns the caller as of the last check.
   *
   * @param authorize Throws if the caller lacks a permission.
   */
  async prepareRead(stale: boolean, authorize: (caller: Caller) => void): Promise<Caller> {
    if (!stale) {
      authorize(await this.caller());
      await this.readBarrier();
    }
    const caller = await this.caller();
    authorize(caller);
    return caller;
  }

  /** Returns a JSON response. */
  json(value: object, status: number = 200): HttpResponse {
    return this.jsonText(JSON.stringify(value), status);
  }

  /** Returns a response for JSON that is already serialized. */
  jsonText(text: string, status: number = 200): HttpResponse {
    return { status, headers: this.#headers(this.#deps.server.etcdIndex), body: `${text}\n` };
  }

  /** Returns an error in the v2 format, followed by the fields of `extra`. */
  error(error: EtcdError | KvError, extra: object = {}): HttpResponse {
    const { errorCode, message, etcdCause, index } = error;
    const isPath = etcdCause === KEYS_NAMESPACE || etcdCause.startsWith(`${KEYS_NAMESPACE}/`);
    const cause = (isPath ? clientKey(etcdCause) : etcdCause).toWellFormed() || undefined;
    return {
      status: error instanceof KvError ? error.status : statusOf(error.errorCode),
      headers: this.#headers(index),
      body: `${JSON.stringify({ errorCode, message, cause, index, ...extra })}\n`,
    };
  }

  /** Releases the body's share of the upload budget. The router calls this. */
  release(): void {
    this.#upload?.release();
  }

  #headers(etcdIndex: number): HttpHeaders {
    return [JSON_TYPE, clusterIdHeader(this.#deps.server.clusterId), ["X-Etcd-Index", String(etcdIndex)]];
  }
}
