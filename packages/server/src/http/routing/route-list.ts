// Helps a person who explores the /kv/ API with curl: GET /kv/ lists the routes, and a 404 suggests one.

import type { HttpHandler } from "@kv/rafthttp/http";
import { z } from "zod";
import { textResponse } from "../encoding/responses.ts";
import { openApiPath, route, type Route } from "./route.ts";

const ROOT = "/kv/";

/** Creates the route that lists `routes`, except those that the server does not serve. */
export function routeListRoute(routes: readonly Route[]): Route {
  return route({
    method: "GET",
    path: ROOT,
    id: "listRoutes",
    summary: "List the routes",
    access: "public",
    audit: null,
    responses: () => ({
      200: z.object({
        routes: z.array(z.object({ method: z.string(), path: z.string(), summary: z.string() })),
      }),
    }),
    handle(call) {
      const lines = routes
        .filter(({ handle, dialect }) => handle !== null && dialect === undefined)
        .map(({ method, path, summary }) => JSON.stringify({ method, path: openApiPath(path), summary }));
      return call.jsonText(`{"routes":[\n${lines.join(",\n")}\n]}`);
    },
  });
}

/** Creates the handler for paths that match none of `routes`. */
export function routeSuggester(routes: readonly Route[]): HttpHandler {
  const resources = new Set(routes.map(({ path }) => resourceOf(path)));
  return ({ path, rawPath }) => {
    // Released clients recognize a missing route by the first line.
    const lines = ["404 page not found"];
    if (rawPath.startsWith(ROOT) && !resources.has(resourceOf(path)))
      lines.push(`To read or write a key, use /kv/raw/${rawPath.slice(ROOT.length)}`);
    if (path === "/kv" || path.startsWith(ROOT)) lines.push(`To list the routes, GET ${ROOT}`);
    return textResponse(404, lines.join("\n"));
  };
}

/** Returns the first two components of a path, such as `/kv/leases`. */
function resourceOf(path: string): string {
  return path.split("/", 3).join("/");
}
