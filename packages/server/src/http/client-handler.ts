// Routes requests on the client port. Middleware such as CORS wraps this handler. Hot path.

import { warningsOnly, type Logger } from "@kv/http";
import { discard } from "@kv/http/internal";
import { readerLimitBytes, processLimits } from "@kv/http/internal/memory";
import { REJECTION_HEADER, noteUncheckedPassword } from "@kv/http/internal/runtime";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { describeError, rejection } from "../errors/rejection.ts";
import { AuthStore } from "../auth/management/auth-store.ts";
import { AuthFailureLog } from "../auth/login/failure-log.ts";
import { Authorizer, hasFailedLogin, needsCertificateFlag } from "../auth/authorizer.ts";
import { installedBcrypt } from "../auth/login/bcrypt-fallback.ts";
import { NEEDS_FLAG, type CertificateRules } from "../auth/login/certificate-user.ts";
import { Passwords } from "../auth/login/passwords.ts";
import { accessGuardsOf, allowUnguarded } from "../propose/access-guards.ts";
import { systemClock } from "../runtime/clock.ts";
import { ReaderBudget, type ReaderBudgetDeps } from "./call/reader-budget.ts";
import { RequestMeter } from "./call/request-meter.ts";
import { RouteMetrics } from "../stats/route-metrics.ts";
import { StreamMetrics } from "../streams/metrics.ts";
import { localReads } from "../streams/read-body.ts";
import type { Server } from "../api/server-api.ts";
import { AuthHandler } from "./v2/auth.ts";
import { isCleanPath, redirectToCleanPath } from "./middleware/clean-path.ts";
import { withBrowserChecks } from "./middleware/origin-checks.ts";
import { consulRoutes, rejectConsulRequest } from "./consul/routes.ts";
import { debugVarsHandler } from "./admin/debug-vars.ts";
import {
  clusterIdHeader,
  keyErrorResponse,
  messageResponse,
  notFound,
  textResponse,
  withDenialHint,
} from "./encoding/responses.ts";
import { healthHandler, isProbePath, probeResponse, serverChecks } from "./admin/health.ts";
import type { KeyMetrics } from "./v2/keys/key-metrics.ts";
import { KeysHandler } from "./v2/keys/keys.ts";
import { tableRouter } from "./routing/router.ts";
import { routeTable } from "./kv/routes.ts";
import { logLevelHandler } from "./admin/log-level.ts";
import { machinesHandler } from "./v2/machines.ts";
import { metricsHandler } from "./admin/metrics.ts";
import { MembersHandler } from "./v2/members.ts";
import type { AdminHooks } from "./admin/admin-hooks.ts";
import { leaderStatsHandler, selfStatsHandler, storeStatsHandler } from "./v2/stats.ts";
import type { Console } from "./ui/console.ts";
import { isAlwaysServed, redirectBrowser, uiHandler } from "./ui/ui.ts";
import { clientVersionHandler } from "./admin/version.ts";
import { RequestBudget } from "./v3/request-budget.ts";
import { methodTable } from "./v3/methods.ts";
import { isV3Request, v3Router, v3Unavailable } from "./v3/router.ts";
import { withLogId } from "./middleware/log-id-header.ts";
import { withWriteIds } from "./middleware/write-ids.ts";
import { whenReady } from "./middleware/when-ready.ts";

/** Dependencies of the client handlers. */
export interface ClientHandlerDeps {
  /** Returns the wall clock in Unix nanoseconds, from which TTLs are counted. */
  readonly now: () => bigint;
  readonly logger: Logger;
  /** Enables `/metrics`, `/debug/vars` and `/config/local/log`. */
  readonly process?: AdminHooks;
  /** Receives the keys API metrics. */
  readonly metrics?: KeyMetrics;
  /** Abort this before closing the listeners, so that watch streams end with a `closed` event. */
  readonly shutdown?: AbortSignal;
  /** Enables the web console at `/ui/`. */
  readonly console?: Console;
  /**
   * Authenticates a request without credentials as the user in its verified client certificate's CN. This does not
   * apply to server certificates, or to requests from proxies or other websites. Default: false.
   */
  readonly clientCertUser?: boolean;
  /** @internal Refines `clientCertUser` for a member that replaces etcd 3. */
  readonly certificateRules?: CertificateRules;
  /** @internal Serves `/health` in etcd 3's format. */
  readonly etcd3Health?: boolean;
  /** @internal Lets a user without write permissions hold a v3 lease, as in etcd 3. */
  readonly readersHoldLeases?: boolean;
  /** @internal Shortens the interval of v3 progress notifications. Default: 5 seconds. */
  readonly watchProgressMs?: number | undefined;
  /** @internal Lets the simulator check the budget for responses, and run it on its own clock. */
  readonly createReaders?: (deps: ReaderBudgetDeps) => ReaderBudget;
  /** The other origins that may POST, as in `withCors`: exact strings, or `*` for any. Default: none. */
  readonly origins?: readonly string[];
  /** Serves Consul's `GET /v1/kv/KEY`. Default: false. */
  readonly consulApi?: boolean;
  /**
   * Lets `kvEngine` serve repeated plain GETs on a connection, for any key, without calling its handler. Enable it
   * only if no middleware in front of this handler controls read access. Default: false.
   */
  readonly getFastPath?: boolean;
}

const OWN_CERTIFICATE_RULES: CertificateRules = { isExplicit: true, replacesEtcd3: false, enablesV2: false };

const KEYS = "/v2/keys";
const MEMBERS = "/v2/members";
const AUTH = "/v2/auth";
const KV = "/kv";
const CONSUL = "/v1";
const UI = "/ui";
/** These routes reject a key with dot components instead of redirecting to another key. */
const KEY_ROUTES = /^\/kv\/(?:list|raw|targets|usage|quotas)\//;
/** The path prefix of peer traffic. */
const RAFT = "/raft";
/** The metrics count all paths under each of these as one route. */
const RESOURCES = [KEYS, MEMBERS, AUTH, UI];

/**
 * Creates the client port handler. By default it uses the system clock and logs warnings and errors to
 * stderr.
 *
 * Local key reads respond synchronously.
 */
export function clientHandler(server: Server, given: Partial<ClientHandlerDeps> = {}): HttpHandler {
  const deps = withDefaults(given);
  const auth = createAuth(server, deps);
  const exact = exactRoutes(server, deps, auth.authorizer);
  const accounting = createAccounting(server, deps, exact);
  const port: ClientPort = { server, deps, exact, ...auth, ...accounting };
  const dispatch = withWriteIds(server, { ...auth, now: deps.now }, dispatcher(port, createApis(port)));
  const handle = withResponseTracking(port, dispatch);
  return withBrowserChecks(withReadinessWait(port, handle), { origins: deps.origins ?? [], hosts: [] });
}

type Deps = ClientHandlerDeps & { readonly getFastPath: boolean };

/** What all APIs of one client port share. */
interface ClientPort {
  readonly server: Server;
  readonly deps: Deps;
  /** The handlers of single paths. */
  readonly exact: ReadonlyMap<string, HttpHandler>;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly streamMetrics: StreamMetrics;
  readonly readers: ReaderBudget;
  readonly meter: RequestMeter;
}

/** The handlers of the path prefixes. */
interface Apis {
  readonly keys: KeysHandler;
  readonly members: MembersHandler;
  readonly auth: AuthHandler;
  /** Also serves Consul's route. */
  readonly kv: HttpHandler;
  readonly v3: HttpHandler;
  readonly ui: HttpHandler;
}

function withDefaults(given: Partial<ClientHandlerDeps>): Deps {
  return {
    ...given,
    getFastPath: given.getFastPath ?? false,
    now: given.now ?? (() => systemClock.unixNanos()),
    logger: given.logger ?? warningsOnly,
  };
}

function createAuth(server: Server, deps: Deps): Pick<ClientPort, "authStore" | "authorizer"> {
  const { logger } = deps;
  const bcrypt = installedBcrypt((reason) =>
    logger.warn("native bcrypt is not installed", { code: "bcrypt-fallback", reason }),
  );
  const passwords = new Passwords(bcrypt);
  const authStore = new AuthStore(server, passwords, deps.certificateRules?.enablesV2);
  const authorizer = new Authorizer(
    authStore,
    passwords,
    new AuthFailureLog(logger, () => systemClock.now()),
    deps.clientCertUser === true ? (deps.certificateRules ?? OWN_CERTIFICATE_RULES) : null,
  );
  // Assign the connection to its user before the response, which a stalled upload or a queued listing delays.
  if (server.mode !== "gateway")
    authorizer.onVerified = (request, user) => void server.usage.clients.counterOf(request, user);
  return { authStore, authorizer };
}

function exactRoutes(server: Server, deps: Deps, authorizer: Authorizer): ClientPort["exact"] {
  const exact = new Map<string, HttpHandler>([
    ["/v2/stats/self", selfStatsHandler(server, deps)],
    ["/v2/stats/leader", leaderStatsHandler(server)],
    ["/v2/stats/store", storeStatsHandler(server)],
    ["/v2/machines", machinesHandler(server)],
    ["/version", clientVersionHandler(server)],
    ["/health", healthHandler(server, deps.etcd3Health)],
  ]);
  if (deps.console !== undefined) exact.set("/", redirectBrowser);
  if (deps.process !== undefined) {
    exact.set("/metrics", metricsHandler(deps.process));
    exact.set("/debug/vars", debugVarsHandler(server, deps.process));
    exact.set("/config/local/log", logLevelHandler(deps.process, { logger: deps.logger, authorizer }));
  }
  return exact;
}

/** Creates the memory budget for responses, and the meter that counts requests by route. */
function createAccounting(
  server: Server,
  { logger, metrics, createReaders = (options) => new ReaderBudget(options) }: Deps,
  exact: ClientPort["exact"],
): Pick<ClientPort, "streamMetrics" | "readers" | "meter"> {
  const streamMetrics = metrics?.streams ?? new StreamMetrics();
  const readers = createReaders({
    limitBytes: readerLimitBytes(processLimits()),
    clock: server.localState.clock,
    logger,
    metrics: streamMetrics,
  });
  const clients = server.mode === "gateway" ? undefined : server.usage.clients;
  const meter = new RequestMeter(metrics?.routes ?? new RouteMetrics(), clients, (path) => {
    for (const resource of RESOURCES) if (isAtOrBelow(path, resource)) return resource;
    if (exact.has(path)) return path;
    return isProbePath(path) ? "probe" : "other";
  });
  return { streamMetrics, readers, meter };
}

function createApis({
  server,
  deps,
  authStore,
  authorizer,
  streamMetrics,
  readers,
  meter,
}: ClientPort): Apis {
  const { logger, now, shutdown, getFastPath, watchProgressMs, readersHoldLeases } = deps;
  const member = server.mode === "gateway" ? null : server;
  const reserve: ReaderBudget["reserve"] = (request, reservedBytes) => {
    meter.blocked(request, reservedBytes);
    return readers.reserve(request, reservedBytes);
  };
  const consul = deps.consulApi === true ? { reserve } : undefined;
  const routeDeps = { server, authorizer, logger, now, shutdown, streamMetrics, getFastPath, consul };
  const reads = localReads(server.localState, streamMetrics, streamMetrics.readerLimitBytes, member?.v3);
  const v3Deps = member && {
    ...routeDeps,
    ...reads,
    server: member,
    v3: member.v3,
    leases: member.leases,
    readers,
    requests: new RequestBudget(member.v3),
    watchProgressMs,
    readersHoldLeases,
  };
  return {
    keys: new KeysHandler(server, deps, authorizer, readers),
    members: new MembersHandler(server, { logger, authorizer }),
    auth: new AuthHandler(server, { store: authStore, authorizer, logger }),
    kv: tableRouter(routeTable(routeDeps, reads, consulRoutes), routeDeps),
    v3: v3Router(v3Deps === null ? [] : methodTable(v3Deps), v3Deps, deps.metrics?.grpc),
    ui: deps.console === undefined ? notFound : uiHandler(deps.console, { ...routeDeps, readers, reads }),
  };
}

/** Returns the handler that passes each request to the API of its path. */
function dispatcher(
  { server, deps, exact, authorizer }: ClientPort,
  { keys, members, auth, kv, v3, ui }: Apis,
): HttpHandler {
  const checks = serverChecks(server);
  // A member added with its client URL seems to work until it needs a snapshot. Its peers log this response.
  const wrongPort = textResponse(
    404,
    `this is a client port, not a peer port; correct the member's peer URL with kvctl member update ${server.id} URL`,
  );
  return (request) => {
    if (request.method === "OPTIONS") return OPTIONS_RESPONSE;
    const path = request.path;
    if (!isCleanPath(path)) return KEY_ROUTES.test(path) ? kv(request) : redirectToCleanPath(request);
    if (isAtOrBelow(path, KEYS)) return keys.handle(request, path.slice(KEYS.length));
    if (authorizer.isEnabled) noteUncheckedPassword(request);
    if (isV3Request(request)) return v3(request);
    if (isAtOrBelow(path, MEMBERS)) return members.handle(request, path.slice(MEMBERS.length));
    if (isAtOrBelow(path, AUTH)) return auth.handle(request, path.slice(AUTH.length));
    if (isAtOrBelow(path, KV)) return kv(request);
    if (isAtOrBelow(path, CONSUL))
      return rejectConsulRequest(request, deps.consulApi === true) ?? kv(request);
    if (isAtOrBelow(path, UI)) return ui(request);
    if (isAtOrBelow(path, RAFT)) return wrongPort;
    return exact.get(path)?.(request) ?? probeResponse(request, checks) ?? notFound();
  };
}

/** Completes the headers of each response, charges it to the readers' budget, and counts it. */
function withResponseTracking({ server, readers, meter }: ClientPort, dispatch: HttpHandler): HttpHandler {
  const track = (request: HttpRequest, response: HttpResponse): ReturnType<HttpHandler> => {
    // A program that embeds the handler may later pass the request to `Server.do`.
    if (accessGuardsOf(request) !== undefined) allowUnguarded(request);
    if (response.status === 401) response = withDenialReason(request, response);
    response = withLogId(server, request, response);
    if (readers.track(request, response)) return meter.count(request, response);
    discard(response);
    return count(meter, request, overloaded(server, request));
  };
  return (request) => {
    const response = dispatch(request);
    return response instanceof Promise
      ? response.then((late) => track(request, late))
      : track(request, response);
  };
}

/** Holds the requests that need stored data until the member is ready, and rejects them if that takes too long. */
function withReadinessWait({ server, deps, meter }: ClientPort, handle: HttpHandler): HttpHandler {
  const { readiness } = server;
  const handleWhenReady = whenReady(readiness, handle, (request, cause) =>
    count(meter, request, notReady(server, request, cause)),
  );
  const needsNoData = ({ method, path }: HttpRequest): boolean =>
    method === "OPTIONS" ||
    ALWAYS_SERVED.has(path) ||
    isProbePath(path) ||
    isAtOrBelow(path, RAFT) ||
    isAlwaysServed(path) ||
    (path === "/" && deps.console !== undefined);
  return (request) =>
    readiness.isReady || needsNoData(request) ? handle(request) : handleWhenReady(request);
}

function withDenialReason(request: HttpRequest, response: HttpResponse): HttpResponse {
  // etcd's body is the same for a missing permission, but only a failed login is worth retrying with a new password.
  if (hasFailedLogin(request))
    response = { ...response, headers: [...response.headers, ["X-Kv-Login", "failed"]] };
  return needsCertificateFlag(request) ? withDenialHint(response, NEEDS_FLAG) : response;
}

function overloaded(server: Server, request: HttpRequest): ReturnType<HttpHandler> {
  if (isV3Request(request)) return v3Unavailable(request, TOO_MANY_REQUESTS, "overloaded");
  const cause = "the memory budget for readers is full; retry later or on another member";
  return rejected(server, request, rejection("overloaded", cause, server.etcdIndex));
}

function notReady(server: Server, request: HttpRequest, cause: string): ReturnType<HttpHandler> {
  if (isV3Request(request)) return v3Unavailable(request, cause);
  if (isAtOrBelow(request.path, KEYS) || isAtOrBelow(request.path, KV))
    return rejected(server, request, rejection("unavailable", cause));
  return messageResponse(503, cause, [clusterIdHeader(server.clusterId), [REJECTION_HEADER, "unavailable"]]);
}

function rejected(
  server: Server,
  { path }: HttpRequest,
  error: ReturnType<typeof rejection>,
): ReturnType<HttpHandler> {
  if (isAtOrBelow(path, KV)) error.message = describeError(error, false);
  return keyErrorResponse(error, server.clusterId);
}

function count(
  meter: RequestMeter,
  request: HttpRequest,
  response: ReturnType<HttpHandler>,
): ReturnType<HttpHandler> {
  return response instanceof Promise
    ? response.then((late) => meter.count(request, late))
    : meter.count(request, response);
}

const TOO_MANY_REQUESTS = "etcdserver: too many requests";

/** Served before the member is ready. They report startup progress but no stored data. */
const ALWAYS_SERVED: ReadonlySet<string> = new Set(["/health", "/metrics", "/debug/vars"]);

/** The response to OPTIONS for any path. */
const OPTIONS_RESPONSE: HttpResponse = { status: 200, headers: [], body: null };

function isAtOrBelow(path: string, resource: string): boolean {
  return path.startsWith(resource) && (path.length === resource.length || path[resource.length] === "/");
}
