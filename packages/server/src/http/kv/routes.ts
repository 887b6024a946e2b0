// The route table of the /kv/ API. It chooses from the server's mode which routes are served.

import { z } from "zod";
import { takeoverOf } from "../../auth/accounts/takeover-record.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { openApiDocument } from "./openapi/document.ts";
import { fileRoutes } from "./files.ts";
import { historyRoutes } from "./history.ts";
import { levelRoutes } from "./level.ts";
import { gatewayLeaseRoutes, leaseRoutes } from "./leases.ts";
import { maintenanceRoutes } from "./maintenance.ts";
import { rawRoutes } from "./raw.ts";
import { provide, route, type RouteDeps, type Route } from "../routing/route.ts";
import { routeListRoute } from "../routing/route-list.ts";
import { targetRoutes } from "./targets.ts";
import { tokenKeyRoutes } from "./token-key.ts";
import { txnRoutes } from "./txn.ts";
import { quotaRoutes, usageRoutes } from "./usage.ts";
import { streamRoutes } from "./stream-routes.ts";

/**
 * Creates the routes of all features, and the routes that describe them.
 *
 * @param otherRoutes The routes of another API, which `GET /kv/features` also reports.
 */
export function routeTable(
  deps: RouteDeps,
  reads: LocalReads,
  otherRoutes: (deps: RouteDeps, reads: LocalReads) => readonly Route[],
): readonly Route[] {
  const { server } = deps;
  // Both modes of a member get the same routes, because the mode changes while the member runs.
  const member = server.mode === "gateway" ? null : server;
  // `GET /kv/features` lists the features in this order.
  const routes = [
    ...streamRoutes(deps, reads),
    ...provide(levelRoutes(), member),
    ...txnRoutes(server.txn, member && member.leases),
    ...(server.mode === "gateway" ? gatewayLeaseRoutes(server, reads) : provide(leaseRoutes(reads), server)),
    ...provide(maintenanceRoutes(), member),
    ...rawRoutes(deps, reads, member),
    ...targetRoutes(reads),
    ...provide([...usageRoutes(), ...quotaRoutes()], member && member.usage),
    ...historyRoutes(deps, reads),
    ...otherRoutes(deps, reads),
    ...provide(fileRoutes(deps), member && member.files),
    ...provide(tokenKeyRoutes(), member),
  ];
  const features = [...new Set(routes.flatMap(({ feature, handle }) => (handle && feature) ?? []))];
  features.push("hidden", "unclaimed");
  // A gateway commits transactions although it reports level 0.
  if (member === null) features.push("txn-write");
  let description: string | null = null;
  routes.push(
    route({
      method: "GET",
      path: "/kv/features",
      id: "getFeatures",
      summary: "Get the feature level and the supported features",
      access: "public",
      audit: null,
      responses: () => ({ 200: z.object({ level: z.int().nonnegative(), features: z.array(z.string()) }) }),
      handle: (call) =>
        call.json({
          level: server.featureLevel,
          features: takeoverOf(server) === null ? features : [...features, "no-default-guest"],
        }),
    }),
    route({
      method: "GET",
      path: "/kv/openapi.json",
      id: "getOpenApi",
      summary: "Get this description",
      access: "public",
      audit: null,
      responses: () => ({ 200: z.record(z.string(), z.unknown()) }),
      handle: (call) => call.jsonText((description ??= JSON.stringify(openApiDocument(routes)))),
    }),
    routeListRoute(routes),
  );
  return routes;
}
