// PUT /kv/level: raises the cluster's feature level.

import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { MemberServer } from "../../api/server-api.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { jsonBody } from "../routing/params.ts";
import { route, type Route } from "../routing/route.ts";

const levelBody = z.strictObject({ level: z.int().nonnegative() });

/** Creates the route. It is idempotent. */
export function levelRoutes(): Route<MemberServer>[] {
  return [
    route({
      method: "PUT",
      path: "/kv/level",
      id: "raiseFeatureLevel",
      summary: "Permanently raise the feature level; requires root",
      feature: "level",
      access: "root",
      audit: "changed",
      body: jsonBody(levelBody),
      responses: () => ({ 200: z.object(levelBody.shape) }),
      handle: (call, { body }, server) => raise(call, body.level, server),
    }),
  ];
}

async function raise(call: RouteCall, level: number, server: MemberServer) {
  if (level === 0 && server.mode === "kv")
    throw new EtcdError(ErrorCode.InvalidField, "the feature level cannot be lowered", server.etcdIndex);
  await server.raiseFeatureLevel(level);
  return call.json({ level: server.featureLevel });
}
