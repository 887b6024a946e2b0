// HTTP handler for /v2/keys: parses the request, passes it to the server and serializes the result. Local
// reads respond synchronously, and requests that go through raft return a promise. Hot path.

import { ErrorCode, EtcdError, type Listing, type StoreEvent } from "@kv/store";
import { errorStatus } from "../../../errors/rejection.ts";
import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { audit } from "../../../auth/access/audit-record.ts";
import type { Authorizer } from "../../../auth/authorizer.ts";
import { unauthorized } from "../../call/caller.ts";
import type { ReaderBudget } from "../../call/reader-budget.ts";
import { resultOf, type Server } from "../../../api/server-api.ts";
import { newRequest } from "../../../entries/v2/request.ts";
import type { Result } from "../../../entries/v2/result.ts";
import { measureInSlices } from "../../../entries/write-cost.ts";
import { AccessChangedError, accessGuardsOf, setAccessGuards } from "../../../propose/access-guards.ts";
import { pendingWriteOf } from "../../../propose/pending-write.ts";
import type { CallDeps } from "../../call/call.ts";
import {
  clusterIdHeader,
  internalError,
  keyErrorResponse,
  methodNotAllowed,
} from "../../encoding/responses.ts";
import { needsBarrier, writeBarrier } from "../../call/write-barrier.ts";
import { auditKey, auditWrite } from "./key-audit.ts";
import { BodyReader } from "./body-reader.ts";
import { KeyMetrics, type KeyMethodMetrics } from "./key-metrics.ts";
import { Listings } from "./listings.ts";
import { LargeValues } from "./large-values.ts";
import { getFastPath } from "./get-fast-path.ts";
import {
  isLongKeyRequest,
  parseInSlices,
  parseKeyRequest,
  type KeyMethod,
  type KeyRequest,
  type RawKeyRequest,
} from "./parse-key-request.ts";
import { compactionFloor } from "../../../api/compaction-floor.ts";
import { runSliced } from "../../../scheduling/time-slicing.ts";
import { Reauthorizer } from "../../../streams/reauthorizer.ts";
import { FanOut } from "./fan-out.ts";
import { resultOfRepeat } from "./repeated-write.ts";
import { successHeaders } from "./success-headers.ts";
import { WatchBody } from "./watch.ts";
import { errorWithoutValues, eventWithoutValues } from "./without-values.ts";
import { keyEventJsonWithoutNodes } from "./write-key-event.ts";

const HEARTBEAT = { isRecorded: false };
const ALLOW = "HEAD,GET,PUT,POST,DELETE";

/** See `ClientHandlerDeps`. */
interface KeysDeps extends Pick<CallDeps, "now" | "logger"> {
  readonly metrics?: KeyMetrics;
  readonly getFastPath?: boolean;
}

/** Serves `/v2/keys` and all paths under it. */
export class KeysHandler {
  readonly #server: Server;
  readonly #deps: KeysDeps;
  readonly #authorizer: Authorizer;
  readonly #readers: ReaderBudget;
  readonly #bodies: BodyReader;
  readonly #fanOut = new FanOut();
  readonly #reauthorizer: Reauthorizer;
  #largeValues = new LargeValues();
  #listings = new Listings();
  /** The server's `reloadCount` when the two caches above were created. */
  #reloadCount: number;
  readonly #metrics: KeyMetrics;
  readonly #clusterId: readonly [string, string];
  readonly #getFastPath: ReturnType<typeof getFastPath> | null;
  readonly #successHeaders: (etcdIndex: number) => HttpHeaders;

  constructor(server: Server, deps: KeysDeps, authorizer: Authorizer, readers: ReaderBudget) {
    this.#readers = readers;
    this.#server = server;
    this.#reloadCount = server.reloadCount;
    this.#reauthorizer = new Reauthorizer(server.localState);
    this.#deps = deps;
    this.#authorizer = authorizer;
    this.#bodies = new BodyReader(authorizer, this.#run.bind(this), this.#reject.bind(this));
    this.#metrics = deps.metrics ?? new KeyMetrics();
    this.#clusterId = clusterIdHeader(server.clusterId);
    this.#successHeaders = successHeaders(server);
    const shared = { authorizer, metrics: this.#metrics.byMethod.GET, headers: this.#successHeaders };
    this.#getFastPath =
      deps.getFastPath === true && server.mode !== "gateway" ? getFastPath({ ...shared, server }) : null;
  }

  /** Handles a request. `key` is the decoded, clean path after `/v2/keys`. */
  handle(request: HttpRequest, key: string): HttpResponse | Promise<HttpResponse> {
    auditKey(request, key);
    this.#expectRepeat(request, null);
    switch (request.method) {
      case "GET":
      case "HEAD":
        return this.#run(request, request.method, key, null);
      case "DELETE":
        return this.#bodies.withoutForm(request, request.method, key);
      case "PUT":
      case "POST":
        return this.#bodies.withForm(request, request.method, key);
      default:
        return methodNotAllowed(ALLOW);
    }
  }

  #run(
    http: HttpRequest,
    method: KeyMethod,
    key: string,
    form: string | null,
  ): HttpResponse | Promise<HttpResponse> {
    const raw = { method, key, query: http.query, form };
    if (method !== "GET") pendingWriteOf(http)?.addBody(form ?? "");
    try {
      if (isLongKeyRequest(raw)) return this.#runInSlices(http, raw);
      return this.#runParsed(http, method, key, parseKeyRequest(raw, this.#deps.now));
    } catch (error) {
      return this.#reject(error);
    }
  }

  async #runInSlices(http: HttpRequest, raw: RawKeyRequest): Promise<HttpResponse> {
    try {
      const parsed = await runSliced(parseInSlices(raw, this.#deps.now));
      await measureInSlices(parsed.request);
      return await this.#runParsed(http, raw.method, raw.key, parsed);
    } catch (error) {
      return this.#reject(error);
    }
  }

  #runParsed(
    http: HttpRequest,
    method: KeyMethod,
    key: string,
    parsed: KeyRequest,
  ): HttpResponse | Promise<HttpResponse> {
    this.#expectRepeat(http, parsed);
    if (parsed.request.refresh === true && method === "PUT") audit(http, HEARTBEAT);
    if (method === "GET" && parsed.request.quorum) return this.#quorumRead(http, parsed, key);
    // A request has guards without authentication if that was disabled during its upload.
    if (!this.#authorizer.isEnabled && accessGuardsOf(http) === undefined)
      return this.#execute(http, method, parsed);
    return this.#executeIfAllowed(http, method, parsed, key);
  }

  /** Checks permissions against the key as sent: `/p/` differs from `/p`. */
  #mayAccess(
    http: HttpRequest,
    method: KeyMethod,
    parsed: KeyRequest,
    key: string,
  ): boolean | Promise<boolean> {
    return this.#authorizer.mayAccess(
      http.header("authorization"),
      {
        key,
        isWrite: method !== "GET" && method !== "HEAD",
        recursive: parsed.request.recursive,
      },
      http,
    );
  }

  #executeIfAllowed(
    http: HttpRequest,
    method: KeyMethod,
    parsed: KeyRequest,
    key: string,
  ): HttpResponse | Promise<HttpResponse> {
    const isAllowed = this.#mayAccess(http, method, parsed, key);
    if (isAllowed === true) return this.#executeAllowed(http, method, parsed, key);
    if (isAllowed === false) return this.#reject(unauthorized());
    return isAllowed.then(
      (allowed) => (allowed ? this.#executeAllowed(http, method, parsed, key) : this.#reject(unauthorized())),
      (error: unknown) => this.#reject(error),
    );
  }

  /** This member may lag, so a write that has no guards, or whose guards fail, is authorized again after a barrier. */
  #executeAllowed(
    http: HttpRequest,
    method: KeyMethod,
    parsed: KeyRequest,
    key: string,
  ): HttpResponse | Promise<HttpResponse> {
    const { wait, since } = parsed.request;
    if (wait && since !== 0 && since <= compactionFloor(this.#server))
      return this.#watchCompacted(http, method, parsed);
    if (method === "GET" || method === "HEAD" || this.#server.mode !== "kv")
      return this.#execute(http, method, parsed);
    const afterBarrier = async (): Promise<Result> => {
      await writeBarrier(this.#server, http);
      const isUnchanged = (accessGuardsOf(http)?.() ?? null) !== null;
      if (!isUnchanged && !(await this.#mayAccess(http, method, parsed, key))) throw unauthorized();
      setAccessGuards(http, undefined);
      return this.#server.do(parsed.request, http);
    };
    if (needsBarrier(this.#server, parsed.request, http))
      return this.#execute(http, method, parsed, afterBarrier);
    return this.#execute(http, method, parsed, () =>
      Promise.resolve(this.#server.do(parsed.request, http)).catch((error: unknown) => {
        if (error instanceof AccessChangedError) return afterBarrier();
        throw error;
      }),
    );
  }

  /** Only root may watch from an index that a v3 Compact has hidden. */
  async #watchCompacted(http: HttpRequest, method: KeyMethod, parsed: KeyRequest): Promise<HttpResponse> {
    try {
      const { isRoot } = await this.#authorizer.identify(http.header("authorization"), http);
      if (isRoot) return await this.#execute(http, method, parsed);
      const cause = `the requested history has been cleared [${compactionFloor(this.#server) + 1}/${parsed.request.since}]`;
      return await this.#reject(new EtcdError(ErrorCode.EventIndexCleared, cause, this.#server.etcdIndex));
    } catch (error) {
      return this.#reject(error);
    }
  }

  /**
   * Serves a quorum read and then checks permissions again. The read reflects all earlier writes, so it must
   * also respect revocations that this member applied while the read was in flight.
   */
  async #quorumRead(http: HttpRequest, parsed: KeyRequest, key: string): Promise<HttpResponse> {
    const response = await this.#executeIfAllowed(http, "GET", parsed, key);
    try {
      return (await this.#mayAccess(http, "GET", parsed, key))
        ? response
        : await this.#reject(unauthorized());
    } catch (error) {
      return this.#reject(error);
    }
  }

  /** Executes the request and records metrics, except for watches. */
  #execute(
    http: HttpRequest,
    method: KeyMethod,
    parsed: KeyRequest,
    write?: () => Promise<Result>,
  ): HttpResponse | Promise<HttpResponse> {
    const { request } = parsed;
    const counts = request.wait
      ? null
      : this.#metrics.byMethod[method === "GET" && request.quorum ? "QGET" : method];
    const startMs = performance.now();
    if (counts !== null) counts.received++;
    try {
      const result = write?.() ?? this.#server.do(request, http);
      if (!(result instanceof Promise)) return this.#succeed(http, parsed, result, counts, startMs);
      return result.then(
        (done) => this.#succeed(http, parsed, done, counts, startMs),
        (error: unknown) =>
          this.#fail(this.#visibleError(http, parsed, error), isRepeat(http) ? null : counts),
      );
    } catch (error) {
      return this.#fail(error, counts);
    }
  }

  /** Says how to respond if the request has a write ID that has an outcome. `parsed` is null until the form is read. */
  #expectRepeat(http: HttpRequest, parsed: KeyRequest | null): void {
    const write = pendingWriteOf(http);
    if (write === undefined) return;
    write.checkCount = 0;
    write.replay = (outcome) => {
      const result = resultOfRepeat(outcome, parsed?.request ?? null);
      const known = parsed ?? { request: newRequest("PUT", ""), noValueOnSuccess: false };
      if (result instanceof EtcdError) return this.#reject(this.#visibleError(http, known, result));
      return this.#respond(http, known, resultOf(result));
    };
  }

  /** Checks after a write, so that a lagging member has applied every earlier revocation. */
  #isWriteOnly(http: HttpRequest): boolean {
    if (http.method === "GET" || http.method === "HEAD") return false;
    return this.#authorizer.isEnabled && !this.#authorizer.mayRead(http, keyOf(http));
  }

  #visibleError(http: HttpRequest, { request }: KeyRequest, error: unknown): unknown {
    return error instanceof EtcdError && this.#isWriteOnly(http) ? errorWithoutValues(error, request) : error;
  }

  /** If the permissions cannot be checked, the watch ends too, and the client's next request gets the error. */
  async #mayKeepWatching(http: HttpRequest, parsed: KeyRequest): Promise<boolean> {
    try {
      return await this.#mayAccess(http, "GET", parsed, keyOf(http));
    } catch (error) {
      if (!(error instanceof EtcdError)) this.#logUnexpected(error);
      return false;
    }
  }

  #succeed(
    http: HttpRequest,
    parsed: KeyRequest,
    result: Result,
    counts: KeyMethodMetrics | null,
    startMs: number,
  ): HttpResponse | Promise<HttpResponse> {
    const response = this.#respond(http, parsed, result);
    if (response instanceof Promise) return this.#whenPrinted(response, counts, startMs);
    counts?.durations.observe((performance.now() - startMs) / 1_000);
    return response;
  }

  async #whenPrinted(
    printing: Promise<HttpResponse>,
    counts: KeyMethodMetrics | null,
    startMs: number,
  ): Promise<HttpResponse> {
    try {
      const response = await printing;
      counts?.durations.observe((performance.now() - startMs) / 1_000);
      return response;
    } catch (error) {
      return this.#fail(error, counts);
    }
  }

  #fail(error: unknown, counts: KeyMethodMetrics | null): HttpResponse | Promise<HttpResponse> {
    counts?.fail(error instanceof EtcdError ? errorStatus(error) : 500);
    return this.#reject(error);
  }

  /** Clears the caches after a store reload, because they are keyed by indexes that may now be reused. */
  #clearCaches(): void {
    this.#reloadCount = this.#server.reloadCount;
    this.#largeValues = new LargeValues();
    this.#listings = new Listings();
  }

  #respond(http: HttpRequest, parsed: KeyRequest, result: Result): HttpResponse | Promise<HttpResponse> {
    if (this.#server.reloadCount !== this.#reloadCount) this.#clearCaches();
    if (result.watcher !== null) {
      const headers = this.#successHeaders(result.watcher.startIndex);
      const { stream, since } = parsed.request;
      const isPoll = !stream && since !== 0;
      const access = {
        reauthorizer: this.#reauthorizer,
        isAllowed: () => this.#mayKeepWatching(http, parsed),
      };
      const body = new WatchBody(result.watcher, this.#fanOut, this.#largeValues, access, isPoll);
      return { status: 200, headers, body };
    }
    if (result.listing !== null) return this.#list(http, parsed, result.listing);
    const event = this.#isWriteOnly(http) ? eventWithoutValues(result.event, parsed.request) : result.event;
    auditWrite(http, event);
    const status = event.isCreated() ? 201 : 200;
    const headers = this.#successHeaders(event.etcdIndex);
    const body =
      parsed.noValueOnSuccess && isWrite(event)
        ? keyEventJsonWithoutNodes(event)
        : this.#largeValues.body(event);
    if (body instanceof Promise) return responseLater(status, headers, body);
    // With auth disabled and no query, the response depends only on the path.
    const isPlain = http.method === "GET" && http.query === "" && !this.#authorizer.isEnabled;
    return isPlain && this.#getFastPath !== null
      ? { status, headers, body, again: this.#getFastPath }
      : { status, headers, body };
  }

  /** Serves a directory listing. X-Etcd-Index is the index of the read, not of the end of serialization. */
  #list(
    http: HttpRequest,
    { request: { recursive, sorted } }: KeyRequest,
    listing: Listing,
  ): HttpResponse | Promise<HttpResponse> {
    const headers = this.#successHeaders(listing.index);
    const body = this.#listings.body(listing, { recursive, sorted, signal: http.signal });
    if (!(body instanceof Promise)) return { status: 200, headers, body };
    // An empty result means that the listing was aborted by a shutdown or half-close. A client that is still
    // reading must not mistake that for an empty directory.
    return this.#readers
      .during(http, listing, body)
      .then((chunks) =>
        chunks.length === 0
          ? this.#reject(notPrinted(listing.index))
          : { status: 200, headers, body: chunks },
      );
  }

  #reject(error: unknown): HttpResponse | Promise<HttpResponse> {
    if (error instanceof EtcdError) return keyErrorResponse(error, this.#server.clusterId);
    this.#logUnexpected(error);
    return internalError([this.#clusterId]);
  }

  #logUnexpected(error: unknown): void {
    this.#deps.logger.error("key request failed unexpectedly", {
      code: "request-failed",
      error: String(error),
    });
  }
}

function isRepeat(http: HttpRequest): boolean {
  return pendingWriteOf(http)?.verdict?.kind === "repeated";
}

/** Returns the key as sent. */
function keyOf({ path }: HttpRequest): string {
  return path.slice("/v2/keys".length);
}

async function responseLater(
  status: number,
  headers: HttpHeaders,
  body: Promise<HttpResponse["body"]>,
): Promise<HttpResponse> {
  return { status, headers, body: await body };
}

function notPrinted(index: number): EtcdError {
  const cause = "the connection closed before the listing of this large directory was complete";
  return new EtcdError(ErrorCode.RaftInternal, cause, index);
}

/** Reports whether `noValueOnSuccess` applies to the event. Deletions keep their nodes. */
function isWrite(event: StoreEvent): boolean {
  const action = event.action;
  return action === "set" || action === "create" || action === "update" || action === "compareAndSwap";
}
