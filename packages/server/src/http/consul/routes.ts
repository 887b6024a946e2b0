// Serves Consul's GET /v1/kv/KEY, so that tools such as Traefik and consul-template can read the keys.
//
// These clients take 404 to mean "no keys" and drop their configuration, so no failure may have that status.

import { discard } from "@kv/http/internal";
import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { checkReadable } from "../../api/local-state.ts";
import { WATCHER_BYTES } from "../../memory/memory-holder.ts";
import { textBody, valueBody, type LocalReads } from "../../streams/read-body.ts";
import type { RouteCall } from "../routing/route-call.ts";
import type { Caller } from "../call/caller.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import { invalidField } from "../routing/params.ts";
import { readFile, VALUE_HEADERS } from "../routing/raw-value.ts";
import { route, type Dialect, type RouteDeps, type Route } from "../routing/route.ts";
import { JSON_TYPE, textResponse } from "../encoding/responses.ts";
import { BlockingQueries, type Tracker } from "./blocking-queries.ts";
import { consulQuery, type ConsulQuery } from "./query.ts";
import { Selection } from "./selection.ts";

const BEARER = /^bearer +(.*)/i;
const KV_PATH = /^\/v1\/kv(?:\/|$)/;

/** The cost of a parked query: its suspended handler, timer, abort signal and tracker. */
const QUERY_BYTES = 8_192 + WATCHER_BYTES;

const JSON_HEADERS: HttpHeaders = [JSON_TYPE, ...VALUE_HEADERS.slice(1)];

/** The store's errors for a path without a file. */
const NO_FILE: ReadonlySet<number> = new Set([
  ErrorCode.KeyNotFound,
  ErrorCode.NotAFile,
  ErrorCode.NotADirectory,
]);

const dialect: Dialect = {
  authorization(request) {
    const token = tokenOf(request);
    return token === null ? request.header("authorization") : `Basic ${token.toString("base64")}`;
  },
  error({ errorCode, message, etcdCause }) {
    if (errorCode === ErrorCode.Unauthorized) return textResponse(403, "Permission denied");
    return textResponse(errorCode === ErrorCode.InvalidField ? 400 : 503, etcdCause || message);
  },
};

/** Returns the first token that is not empty, in Consul's order of precedence. */
function tokenOf(request: HttpRequest): Buffer | null {
  const parameter = new URLSearchParams(request.query).get("token");
  if (parameter) return Buffer.from(parameter);
  const header = request.header("x-consul-token") || BEARER.exec(request.header("authorization") ?? "")?.[1];
  return header ? Buffer.from(header, "latin1") : null;
}

/** Returns the response to a request under `/v1` that the route table does not serve, or null. */
export function rejectConsulRequest({ method, path }: HttpRequest, isEnabled: boolean): HttpResponse | null {
  if (!KV_PATH.test(path))
    return isEnabled ? textResponse(501, "kvd serves only GET /v1/kv/KEY of Consul's API") : null;
  if (!isEnabled) return textResponse(501, "Consul's API is disabled; start each member with --consul-api");
  if (method === "GET") return null;
  const { status, headers, body } = textResponse(
    405,
    "Consul's API is read-only in kvd; write to /kv/raw/KEY",
  );
  return { status, headers: [["Allow", "GET"], ...headers], body };
}

/** Creates the route, if it is enabled. */
export function consulRoutes(deps: RouteDeps, reads: LocalReads): Route[] {
  if (deps.consul === undefined) return [];
  const reader = new ConsulReader(deps, deps.consul, reads);
  return [
    route({
      method: "GET",
      path: "/v1/kv/*",
      id: "getConsulKeys",
      summary: "Read keys in Consul's format",
      feature: "consul",
      access: "caller",
      dialect,
      audit: null,
      query: consulQuery,
      responses: () => ({}),
      handle: (call, { query }) => reader.serve(call, query),
    }),
  ];
}

/** A response body, or null for 404, and the store index that it shows. */
interface Result {
  readonly index: number;
  readonly body: HttpResponse["body"];
}

class ConsulReader {
  readonly #deps: RouteDeps;
  readonly #budget: NonNullable<RouteDeps["consul"]>;
  readonly #reads: LocalReads;
  readonly #queries: BlockingQueries;
  /** When a response last found this member following a leader, in Unix nanoseconds. */
  #contactTime: bigint;

  constructor(deps: RouteDeps, budget: NonNullable<RouteDeps["consul"]>, reads: LocalReads) {
    this.#deps = deps;
    this.#budget = budget;
    this.#reads = reads;
    this.#queries = new BlockingQueries(reads, deps.shutdown);
    this.#contactTime = deps.now();
  }

  async serve(call: RouteCall, query: ConsulQuery): Promise<HttpResponse> {
    const { stale, index: since, wait: waitMs } = query;
    const { store } = this.#reads.local;
    const param = call.param || "/";
    const isPrefix = query.recurse || query.keys;
    if (stale && query.consistent) throw invalidField("stale conflicts with consistent");
    if (param === "/" && !isPrefix) throw invalidField("Missing key name");
    if (!this.#deps.server.readiness.isReady) throw unavailable("the member is catching up");
    const access = { key: cleanKey(param), isWrite: false, recursive: isPrefix };
    const select = (caller: Caller): Selection => {
      caller.require(access);
      return new Selection(param, isPrefix, caller.identity);
    };
    // A client that comes from a faster member must not see older keys.
    const selection = select(
      await call.prepareRead(stale && since <= store.index, (caller) => caller.require(access)),
    );
    // An index that is still in the future predates a recovery. The lower one makes the client start over.
    if (since === 0 || since > store.index) return this.#respond(call, query, selection, select, null);
    const release = this.#budget.reserve(call.request, QUERY_BYTES + 2 * selection.id.length);
    if (release === null)
      throw unavailable("the memory budget for readers is full; retry later or on another member");
    const tracker = this.#queries.acquire(selection.id, selection.filter);
    try {
      const outage = await this.#queries.wait(tracker, { since, waitMs, stale, signal: call.request.signal });
      if (outage !== null)
        throw unavailable(outage === "no-leader" ? "No cluster leader" : "the member is stopping");
      return await this.#respond(call, query, selection, select, tracker);
    } finally {
      this.#queries.release(tracker);
      release();
    }
  }

  /** Reads the keys and then checks the permissions again, so that the response respects every earlier revocation. */
  async #respond(
    call: RouteCall,
    query: ConsulQuery,
    first: Selection,
    select: (caller: Caller) => Selection,
    tracker: Tracker | null,
  ): Promise<HttpResponse> {
    const isRaw = query.raw && !query.recurse && !query.keys;
    for (let selection = first; ;) {
      const { index, body } = await this.#read(call, query, selection, isRaw);
      const isUnchanged = tracker?.id === selection.id && tracker.isUnchangedSince(query.index);
      const headers = [
        ...(isRaw ? VALUE_HEADERS : JSON_HEADERS),
        ...this.#metaHeaders(isUnchanged ? query.index : index),
      ];
      const response = { status: body === null ? 404 : 200, headers, body };
      if (!call.isAuthenticated) return response;
      const { id } = selection;
      try {
        selection = select(await call.authenticate());
      } catch (error) {
        discard(response);
        throw error;
      }
      if (selection.id === id) return response;
      discard(response);
    }
  }

  async #read(call: RouteCall, query: ConsulQuery, selection: Selection, isRaw: boolean): Promise<Result> {
    const reads = this.#reads;
    const { store } = reads.local;
    checkReadable(reads.local);
    try {
      if (isRaw) {
        await reads.pacer.wait(clientIdentity(call.request));
        const file = call.param.endsWith("/") ? null : readFile(store, storePath(call.param));
        return { index: store.index, body: file && (await valueBody(reads, file, call.request)) };
      }
      const { index, body } = await textBody(
        reads,
        {
          caller: clientIdentity(call.request),
          read: () => selection.read(store),
          parts: (read) => selection.parts(read, query),
        },
        call.request.signal,
      );
      return { index, body: body === "" ? null : body };
    } catch (error) {
      if (error instanceof EtcdError && NO_FILE.has(error.errorCode))
        return { index: error.index, body: null };
      throw error;
    }
  }

  #metaHeaders(index: number): HttpHeaders {
    const now = this.#deps.now();
    const hasLeader = this.#deps.server.leader !== "0" && this.#reads.local.outage() === null;
    if (hasLeader || now < this.#contactTime) this.#contactTime = now;
    return [
      ["X-Consul-Index", String(Math.max(1, index))], // a client would poll with index 0 in a busy loop
      ["X-Consul-KnownLeader", String(hasLeader)],
      ["X-Consul-LastContact", String((now - this.#contactTime) / 1_000_000n)],
    ];
  }
}

function unavailable(cause: string): EtcdError {
  return new EtcdError(ErrorCode.RaftInternal, cause, 0);
}
