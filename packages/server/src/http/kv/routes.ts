// The route table of the /kv/ API.

import { openApiRoutes } from "../openapi/document.ts";
import { levelRoutes } from "./level.ts";
import { leaseRoutes } from "./leases.ts";
import { maintenanceRoutes } from "./maintenance.ts";
import type { KvDeps, Route } from "./route.ts";
import { txnRoutes } from "./txn.ts";
import { streamRoutes } from "./stream-routes.ts";

/** Each entry creates the routes of one feature. `GET /kv/features` lists the features in this order. */
export const ROUTES: readonly ((deps: KvDeps) => readonly Route[])[] = [
  // One feature per line.
  streamRoutes,
  levelRoutes,
  txnRoutes,
  leaseRoutes,
  maintenanceRoutes,
  openApiRoutes,
];
