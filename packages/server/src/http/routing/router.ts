// Routes requests by a table and enforces its declarations: it authenticates, validates the input, calls the
// handler, writes the audit line and turns errors into responses. Hot path.

import { BUDGETED_BODY_BYTES, mayBeLarge, Upload } from "@kv/http/internal";
import { HttpBodyError, type HttpHandler, type HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import { fromBodyError } from "../../errors/rejection.ts";
import { auditOf } from "../../auth/access/audit-record.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { pendingWriteOf } from "../../propose/pending-write.ts";
import { logAction } from "../call/audit-log.ts";
import { hasBody } from "../call/drain-body.ts";
import { markRoute } from "../call/request-meter.ts";
import { clusterIdHeader, internalError, methodNotAllowed } from "../encoding/responses.ts";
import { RouteCall } from "./route-call.ts";
import { jsonBody, NO_PARAMETERS, queryParser, type BodyFormat } from "./params.ts";
import type { RouteDeps, Route } from "./route.ts";
import { routeSuggester } from "./route-list.ts";

const EMPTY_BODY = jsonBody(NO_PARAMETERS);

/** Creates the handler for a table of routes. */
export function tableRouter(routes: readonly Route[], deps: RouteDeps): HttpHandler {
  const table = routes.map((route) => ({
    route,
    name: `${route.method} ${route.path}`,
    prefix: route.path.replace(/\/[*:].*/, ""),
    pattern: patternOf(route),
    parseQuery: queryParser(route.query ?? NO_PARAMETERS),
  }));
  // If a path has no parameter, its matching rows are known in advance.
  const rowsByPath = new Map(
    routes.map(({ path }) => [path, table.filter(({ pattern }) => pattern.test(path))]),
  );
  const suggestRoute = routeSuggester(routes);
  return (request) => {
    const allowed: string[] = [];
    for (const { route, name, prefix, pattern, parseQuery } of rowsByPath.get(request.path) ?? table) {
      const match = request.path.startsWith(prefix) ? pattern.exec(request.path) : null;
      if (match === null) continue;
      if (route.method === request.method) {
        markRoute(request, name);
        return serve(route, parseQuery, new RouteCall(request, match[1] ?? "", route, deps), deps);
      }
      allowed.push(route.method);
    }
    return allowed.length === 0 ? suggestRoute(request) : methodNotAllowed(allowed.join(","));
  };
}

function patternOf({ path }: Route): RegExp {
  const source = path.replaceAll(".", "\\.").replace(/\/\*$/, "(/.*)?").replace(/:\w+/, "([^/]+)");
  return new RegExp(`^${source}$`, "s");
}

async function serve(
  route: Route,
  parseQuery: (query: string) => unknown,
  call: RouteCall,
  { server, authorizer, logger }: RouteDeps,
): Promise<HttpResponse> {
  const { request } = call;
  const { replay } = route;
  const write = pendingWriteOf(request);
  if (write !== undefined && replay !== undefined) write.replay = (outcome) => replay(call, outcome);
  let upload: Upload | null = null;
  try {
    // The key is noted first, so that a wrong password is recorded with it.
    if (call.param.startsWith("/")) auditOf(request)?.addKey(cleanPath(call.param));
    if (authorizer.isEnabled) await checkAccess(route, call);
    // Without auth, the check allows everything, but names the keys for the audit log.
    if (route.authorize) call.authorize(() => route.authorize?.(call));
    if (route.handle === null) throw new KvError(KvErrorCode.Unsupported, `${route.method} ${route.path}`);
    const query = parseQuery(request.query);
    // An undeclared body is parsed only to reject it, so a lease renewal parses nothing.
    const format = route.body ?? (route.method !== "GET" && hasBody(request) ? EMPTY_BODY : undefined);
    let body: unknown;
    if (format !== undefined) {
      const isSmall = Number(request.header("content-length")) < BUDGETED_BODY_BYTES; // false if unknown
      if (!isSmall) upload = new Upload(request, format.limitBytes);
      try {
        const pending = upload?.latin1() ?? request.latin1(format.limitBytes);
        const text = typeof pending === "string" ? pending : await pending;
        write?.addBody(text);
        body = format.parse(text);
      } catch (error) {
        rejectBody(error, format);
      }
      if (authorizer.isEnabled) await checkAccess(route, call); // permissions may have been revoked during the upload
    }
    const { handle } = route;
    if (route.access === "root" && route.method !== "GET") await call.confirmAccess();
    const response = await call.retrying(() => handle(call, { query, body }));
    if (route.audit !== null && call.isAudited) logAction(route.audit, request, logger);
    return response;
  } catch (error) {
    // A gateway wraps an error that v2 has no code for.
    if (error instanceof EtcdError && error.cause instanceof KvError) return call.error(error.cause);
    if (error instanceof EtcdError || error instanceof KvError) return call.error(error);
    if (error instanceof HttpBodyError) throw error; // the client has disconnected
    if (request.signal.aborted && error === request.signal.reason)
      return call.error(new EtcdError(ErrorCode.RaftInternal, "the connection is closing", 0));
    logger.error("request failed unexpectedly", { code: "request-failed", error: String(error) });
    return internalError([clusterIdHeader(server.clusterId)]);
  } finally {
    upload?.release();
  }
}

/** Rejects a caller that cannot be allowed, whatever keys its request names. */
async function checkAccess({ access, authorize }: Route, call: RouteCall): Promise<void> {
  if (access === "public") return;
  const caller = await call.authenticate();
  // A small body uses no upload budget. It is left to the handler, which logs the denied key.
  if (!authorize && mayBeLarge(call.request)) caller.requireAny("read", "write");
}

function rejectBody(error: unknown, { limitBytes }: BodyFormat<unknown>): never {
  if (!(error instanceof HttpBodyError) || error.code !== "too_large") throw fromBodyError(error);
  throw new KvError(KvErrorCode.LimitExceeded, `the body is longer than ${limitBytes} bytes`);
}
