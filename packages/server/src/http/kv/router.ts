// Routes requests under /kv/, turns errors into responses, and serves GET /kv/features.

import { HttpBodyError, type HttpHandler, type HttpResponse } from "@kv/rafthttp/http";
import { EtcdError } from "@kv/store";
import { KvError, KvErrorCode } from "../../kv-error.ts";
import { clusterIdHeader, internalError, methodNotAllowed, notFound } from "../responses.ts";
import { KvCall } from "./call.ts";
import { NO_PARAMETERS } from "./params.ts";
import type { KvDeps, Route } from "./route.ts";

/** Creates the handler for all paths under `/kv/`. */
export function kvRouter(routes: readonly Route[], deps: KvDeps): HttpHandler {
  const table = [featuresRoute(routes, deps), ...routes].map((route) => ({
    route,
    pattern: patternOf(route),
  }));
  return (request) => {
    const allowed: string[] = [];
    for (const { route, pattern } of table) {
      const match = pattern.exec(request.path);
      if (match === null) continue;
      if (route.method === request.method)
        return serve(route, new KvCall(request, match[1] ?? "", deps), deps);
      allowed.push(route.method);
    }
    return allowed.length === 0 ? notFound() : methodNotAllowed(allowed.join(","));
  };
}

function featuresRoute(routes: readonly Route[], { server }: KvDeps): Route {
  const features = [
    ...new Set(routes.flatMap(({ feature, handle }) => (handle === null ? [] : (feature ?? [])))),
  ];
  return {
    method: "GET",
    path: "/kv/features",
    handle(call) {
      call.query(NO_PARAMETERS);
      return call.json({ level: server.featureLevel ?? 0, features });
    },
  };
}

function patternOf({ path }: Route): RegExp {
  const source = path.replaceAll(".", "\\.").replace(/\/\*$/, "(/.*)?").replace(/:\w+/, "([^/]+)");
  return new RegExp(`^${source}$`, "s");
}

async function serve(route: Route, call: KvCall, { server, logger }: KvDeps): Promise<HttpResponse> {
  try {
    if (route.handle === null) throw new KvError(KvErrorCode.Unsupported, `${route.method} ${route.path}`);
    return await route.handle(call);
  } catch (error) {
    if (error instanceof EtcdError || error instanceof KvError) return call.error(error);
    if (error instanceof HttpBodyError) throw error; // the client has disconnected
    logger.error("request failed unexpectedly", { code: "request-failed", error: String(error) });
    return internalError([clusterIdHeader(server.clusterId)]);
  } finally {
    call.release();
  }
}
