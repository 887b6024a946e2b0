// Routes the calls of etcd's v3 API and enforces the method declarations: it authenticates, decodes the request, calls
// the handler, and encodes the response or the error. Hot path.

import { responseShareBytes, GrpcCode, isGrpcCall, mayBeLarge } from "@kv/http/internal";
import { REJECTION_HEADER, verifiedUser } from "@kv/http/internal/runtime";
import { NONE } from "@kv/raft";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { audit, auditOf } from "../../auth/access/audit-record.ts";
import { hasAny } from "../../auth/access/identity.ts";
import { heapBytesOf, isLarge } from "../../entries/v3/schema.ts";
import { DEFAULT_LIMITS, type V3Limits } from "../../entries/v3/v3-limits.ts";
import { WireError } from "../../entries/v3/wire.ts";
import { withRejection, type RejectionReason } from "../../errors/rejection.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import { FAILOVER_ATTEMPTS_MS, setMayFailOver } from "../../propose/failover.ts";
import type { GrpcMetrics, MethodCounts } from "../../stats/grpc-metrics.ts";
import { markRead, markRoute } from "../call/request-meter.ts";
import { V3Call } from "./call.ts";
import { httpStatusOf, isOutcomeUnknown, v3ErrorOf } from "./errors.ts";
import type { Format } from "./formats/format.ts";
import { GRPC_FORMAT } from "./formats/grpc-format.ts";
import { STREAM_JSON_FORMAT, UNARY_JSON_FORMAT } from "./formats/json-format.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { LargeResponse, sampleKeys } from "./large-response.ts";
import type { Method, StreamMethod, UnaryMethod, V3Deps } from "./method.ts";
import { unlessOutage } from "./outages.ts";
import { UPGRADE_COMMAND } from "../../errors/upgrade-advice.ts";

const JSON_PREFIX = /^\/v3(?:beta)?(?=\/)/;

const NEEDS_UPGRADE = `kv: the v3 API is off at this feature level: run ${UPGRADE_COMMAND}, or set ETCDCTL_API=2 for etcdctl`;
const NOT_A_MEMBER = "kv: a gateway serves only etcd's v2 API: for etcdctl set ETCDCTL_API=2";

const UNPRIVILEGED_LIMITS: V3Limits = { ...DEFAULT_LIMITS, messageBytes: 8_000, jsonBytes: 8_000 };

/** The cost of a call covers this much decoded input. A gRPC batch of renewals is never rejected. */
const FREE_INPUT_BYTES = { unary: 8_192, batch: 65_536 };

/** The errors of an open stream that a new call with a new login may not have. */
const RESUMABLE_ERRORS: ReadonlySet<string | null> = new Set(["invalid-token", "too-many-requests"]);

type Body = AsyncIterable<Uint8Array | string> & MemoryHolder;

/** Reports whether a request is for the v3 API. */
export function isV3Request(request: HttpRequest): boolean {
  return JSON_PREFIX.test(request.path) || isGrpcCall(request);
}

/** Returns the response to a call that the member cannot serve for now. Clients retry it on another member. */
export function v3Unavailable(
  request: HttpRequest,
  cause: string,
  reason: RejectionReason = "unavailable",
): HttpResponse {
  const format = JSON_PREFIX.test(request.path) ? UNARY_JSON_FORMAT : GRPC_FORMAT;
  const response = format.fail(new V3Error(GrpcStatus.Unavailable, cause), 503);
  return { ...response, headers: [...response.headers, [REJECTION_HEADER, reason]] };
}

/** Creates the handler for the requests that `isV3Request` accepts. `deps` is null on a server that is not a member. */
export function v3Router(
  methods: readonly Method[],
  deps: V3Deps | null,
  metrics?: GrpcMetrics,
): HttpHandler {
  for (const { name } of methods) metrics?.declare(name);
  const byName = new Map(methods.map((method) => [method.name, method]));
  const byPath = new Map(methods.flatMap((method) => method.paths.map((path) => [path, method])));
  return (request) => {
    audit(request, { isRecorded: false });
    const isJson = JSON_PREFIX.test(request.path);
    const method = isJson ? byPath.get(request.path.replace(JSON_PREFIX, "")) : byName.get(request.path);
    const format = isJson ? UNARY_JSON_FORMAT : GRPC_FORMAT;
    // Without the API, the status stays 404, by which clients detect that.
    if (deps === null || !deps.server.hasV3Api)
      return unimplemented(format, deps === null ? NOT_A_MEMBER : NEEDS_UPGRADE, 404);
    if (method === undefined && isJson)
      return format.fail(new V3Error(GrpcStatus.NotFound, "Not Found"), 404);
    if (method === undefined)
      return unimplemented(format, `unknown method ${request.path.slice(0, 200)}`, 404);
    if (request.method !== "POST") return unimplemented(format, "Method Not Allowed", 501);
    markRoute(request, method.name);
    const counts = isJson ? metrics?.byMethod.get(method.name) : undefined;
    if ("hint" in method) {
      counts?.finish(GrpcStatus.Unimplemented, counts.start());
      return unimplemented(format, `kv: this call is not supported: ${method.hint}`, 501);
    }
    const callFormat = isJson && "open" in method ? STREAM_JSON_FORMAT : format;
    const call = new V3Call(request, method.access, callFormat, deps);
    if (counts !== undefined) countJsonCall(call, counts);
    return serve(method, call, deps);
  };
}

/** etcd counts JSON calls too, because its gateway turns them into gRPC calls. */
function countJsonCall(call: V3Call, counts: MethodCounts): void {
  const startMs = counts.start();
  call.onClose(() => {
    const code = call.code !== GrpcCode.Ok && call.request.signal.aborted ? null : call.code;
    counts.finish(code ?? GrpcCode.Canceled, startMs);
  });
}

function unimplemented(format: Format, message: string, status: number): HttpResponse {
  return format.fail(new V3Error(GrpcStatus.Unimplemented, message), status);
}

/**
 * Whether a call fails early without a leader. JSON clients do not repeat a call, so they keep waiting, as does every call
 * during the member's start. Go's client also repeats a Range that has timed out, so a patient one keeps its attempts.
 */
function failsOver({ name }: UnaryMethod, { request, format }: V3Call, { server }: V3Deps): boolean {
  if (format !== GRPC_FORMAT || !server.readiness.isReady) return false;
  return (
    name !== "/etcdserverpb.KV/Range" ||
    (isGrpcCall(request) && request.output.timeoutMs <= FAILOVER_ATTEMPTS_MS)
  );
}

async function serve(method: UnaryMethod | StreamMethod, call: V3Call, deps: V3Deps): Promise<HttpResponse> {
  const { request, format } = call;
  let stream: HttpResponse | null = null;
  try {
    // A leader that stops sends its watchers here during its leadership transfer. They do not retry after this error, so
    // a new stream gets the same grace period as an open one.
    if (
      call.requiresLeader &&
      deps.server.leader === NONE &&
      !("open" in method && deps.local.outage() === null)
    )
      throw etcdV3Error("no-leader");
    if ("open" in method) {
      const opening = openBody(method, call, deps);
      const body = await (call.requiresLeader ? unlessOutage(opening, call, deps) : opening);
      stream = streamed(body, call, deps, method);
      return stream;
    }
    if (failsOver(method, call, deps)) setMayFailOver(request, true);
    call.needsQuorum = method.isLocal !== true;
    const authorizedAt = deps.server.etcdIndex;
    if (deps.authorizer.isEnabled) await call.retrying(() => checkAccess(method, call));
    const input = await readRequest(method, call, method.hasRaisedLimits ? deps.v3.limits() : DEFAULT_LIMITS);
    call.holdInput(heapBytesOf(method.request, input) - FREE_INPUT_BYTES.unary);
    const response = await call.retrying(() =>
      // Permissions may have been revoked during the upload, unless the store has not changed.
      deps.authorizer.isEnabled && deps.server.etcdIndex !== authorizedAt
        ? checkAccess(method, call).then(() => method.handle(call, input))
        : method.handle(call, input),
    );
    if (isLarge(method.response, response, responseShareBytes())) {
      call.dropCheck();
      const chunks = format.chunks(method.response, response);
      const sample = await runSliced(sampleKeys(method.keysIn?.(response) ?? []), call.pace);
      stream = streamed(new LargeResponse(call, chunks, sample, deps), call, deps);
      return stream;
    }
    call.code = GrpcCode.Ok;
    return format.respond(format.encode(method.response, response), () => null);
  } catch (cause) {
    if (cause instanceof HttpBodyError) throw cause; // the client has disconnected
    const error = errorOf(cause, call, deps);
    call.code = error.status;
    if (call.isWrite && isOutcomeUnknown(cause)) audit(request, { isUnknown: true });
    // etcd's gateway rejects malformed JSON before it opens a stream.
    const isUnary = format === STREAM_JSON_FORMAT && cause instanceof WireError;
    const response = (isUnary ? UNARY_JSON_FORMAT : format).fail(error, httpStatusOf(error));
    return { ...response, headers: withRejection(response.headers, cause) };
  } finally {
    if (stream === null) call.close();
    if (!call.wantsWrite) markRead(request);
  }
}

async function openBody(method: StreamMethod, call: V3Call, deps: V3Deps): Promise<Body> {
  if (deps.authorizer.isEnabled) await checkAccess(method, call);
  const body = await method.open(call, authorized(call, await readBatches(method, call)));
  return method.respondsToEach === true && call.format !== GRPC_FORMAT ? started(body) : body;
}

async function checkAccess({ access }: UnaryMethod | StreamMethod, call: V3Call): Promise<void> {
  if (access === "public") return;
  const caller = await call.authenticate();
  if (mayBeLarge(call.request)) caller.requireAny("read", "write");
}

/** A caller without any permission may send only a small message, which is enough to log the denied key. */
async function readRequest(
  { access, request: schema }: UnaryMethod,
  call: V3Call,
  limits: V3Limits,
): Promise<object> {
  const identity = access === "public" ? null : call.caller.identity;
  if (identity !== null && (identity.isRoot || hasAny(identity, "read") || hasAny(identity, "write")))
    return call.format.readOne(call.request, schema, limits);
  return call.format.readOne(call.request, schema, UNPRIVILEGED_LIMITS).catch(async (error: unknown) => {
    if (identity !== null && error instanceof V3Error) await call.retrying(() => call.caller.requireRoot());
    throw error;
  });
}

/** Counts each batch as soon as it is decoded. */
function readBatches(
  { request: schema }: StreamMethod,
  call: V3Call,
): Promise<AsyncIterable<readonly object[]>> {
  return call.format.readAll(call.request, schema, (batch) => {
    call.holdInput(
      batch.reduce<number>((sum, one) => sum + heapBytesOf(schema, one), -FREE_INPUT_BYTES.batch),
      batch,
    );
    return batch;
  });
}

/** Authorizes a call again whenever it has waited for the client's next messages. */
async function* authorized<T>(call: V3Call, batches: AsyncIterable<T>): AsyncGenerator<T, void, void> {
  for await (const batch of batches) {
    yield await call.wait(batch);
    call.releaseInput();
  }
}

/** Waits for the first chunk of a body, and throws if that fails. */
async function started(body: Body): Promise<Body> {
  const source = body[Symbol.asyncIterator]();
  const first = await source.next();
  return (async function* () {
    if (first.done === true) return;
    yield first.value;
    yield* { [Symbol.asyncIterator]: () => source };
  })();
}

/** Responds with a streamed body, whose end closes the call. An error of the body is reported in the call's format. */
function streamed(body: Body, call: V3Call, deps: V3Deps, method?: StreamMethod): HttpResponse {
  const failsOnOutage = method !== undefined && method.detectsOutages !== true && call.requiresLeader;
  const source = body[Symbol.asyncIterator]();
  let error: V3Error | null = null;
  const close = (code: number): void => {
    call.code = code;
    call.close();
  };
  const iterator: AsyncIterator<Uint8Array | string> = {
    async next() {
      try {
        if (error !== null) return { done: true, value: undefined };
        const step = await (failsOnOutage ? unlessOutage(source.next(), call, deps) : source.next());
        if (step.done === true) close(call.request.signal.aborted ? GrpcCode.Canceled : GrpcCode.Ok);
        // Other bodies hold no result while they wait for the client.
        else if (!(body instanceof LargeResponse)) call.releaseSlot();
        return step;
      } catch (cause) {
        if (cause instanceof HttpBodyError) {
          call.close();
          throw cause;
        }
        error = errorOf(cause, call, deps);
        if (method?.isResumed === true && RESUMABLE_ERRORS.has(error.code))
          error = new V3Error(GrpcStatus.Unavailable, error.message);
        close(error.status);
        auditOf(call.request)?.reportDenial?.();
        deps.server.usage.clients.counterOf(call.request, verifiedUser(call.request)).count(false, true);
        const value = call.format.lastChunk(error);
        return value === null ? { done: true, value: undefined } : { done: false, value };
      }
    },
    async return() {
      call.close();
      return (await source.return?.()) ?? { done: true, value: undefined };
    },
  };
  // The reader budget and `top` read the getters of the source.
  const guarded = new Proxy(body, {
    get: (target, name) => (name === Symbol.asyncIterator ? () => iterator : Reflect.get(target, name)),
  });
  return call.format.respond(guarded, () => error);
}

function errorOf(cause: unknown, call: V3Call, { logger }: V3Deps): V3Error {
  if (cause instanceof WireError) {
    const status = call.format === GRPC_FORMAT ? GrpcStatus.Internal : GrpcStatus.InvalidArgument;
    return new V3Error(status, `cannot decode the request: ${cause.message}`);
  }
  const error = v3ErrorOf(cause);
  if (error?.status === GrpcStatus.PermissionDenied) {
    auditOf(call.request)?.deny();
    if (call.isAnonymous) return etcdV3Error("user-empty"); // etcd's clients then log in
  }
  if (error !== null) return error;
  logger.error("request failed unexpectedly", { code: "request-failed", error: String(cause) });
  return new V3Error(GrpcStatus.Unknown, "kv: internal error");
}
