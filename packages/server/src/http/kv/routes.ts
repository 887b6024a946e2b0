// The route table of the /kv/ API.

import { z } from "zod";
import { ListingSlots } from "../../streams/listing-slots.ts";
import { StreamMetrics } from "../../streams/metrics.ts";
import { Pacer } from "../../streams/pacer.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { consulRoutes } from "../consul/routes.ts";
import { openApiDocument } from "./openapi/document.ts";
import { fileRoutes } from "./files.ts";
import { historyRoutes } from "./history.ts";
import { levelRoutes } from "./level.ts";
import { leaseRoutes } from "./leases.ts";
import { maintenanceRoutes } from "./maintenance.ts";
import { rawRoutes } from "./raw.ts";
import { route, type KvDeps, type Route } from "../routing/route.ts";
import { routeListRoute } from "../routing/route-list.ts";
import { targetRoutes } from "./targets.ts";
import { txnRoutes } from "./txn.ts";
import { quotaRoutes, usageRoutes } from "./usage.ts";
import { streamRoutes } from "./stream-routes.ts";

/** Each entry creates the routes of one feature. `GET /kv/features` lists the features in this order. */
const FEATURES: readonly ((deps: KvDeps, reads: LocalReads | undefined) => readonly Route[])[] = [
  // One feature per line.
  streamRoutes,
  levelRoutes,
  txnRoutes,
  leaseRoutes,
  maintenanceRoutes,
  rawRoutes,
  targetRoutes,
  usageRoutes,
  quotaRoutes,
  historyRoutes,
  consulRoutes,
  fileRoutes,
];

/** Creates the limits that all readers of the local store share, if the server has one. */
export function localReads(deps: KvDeps): LocalReads | undefined {
  const local = deps.server.localState;
  const metrics = deps.streamMetrics ?? new StreamMetrics();
  return local && { local, slots: new ListingSlots(local.clock, metrics), pacer: new Pacer() };
}

/** Creates the routes of all features, and the routes that describe them. */
export function routeTable(deps: KvDeps, reads: LocalReads | undefined = localReads(deps)): readonly Route[] {
  const routes = FEATURES.flatMap((routesOf) => routesOf(deps, reads));
  const features = [...new Set(routes.flatMap(({ feature, handle }) => (handle && feature) ?? []))];
  // A gateway reports level 0, because released clients take level 1 to mean leases and a member's limits.
  if (deps.server.featureLevel === undefined && deps.server.txn?.commit !== undefined)
    features.push("txn-write");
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
      handle: (call) => call.json({ level: deps.server.featureLevel ?? 0, features }),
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
