// PUT /kv/level: raises the cluster's feature level.

import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { KvCall } from "./call.ts";
import { NO_PARAMETERS } from "./params.ts";
import type { KvDeps, Route } from "./route.ts";

const levelBody = z.strictObject({ level: z.int().nonnegative() });

/** Creates the route. It is idempotent. */
export function levelRoutes({ server }: KvDeps): Route[] {
  async function raise(call: KvCall) {
    call.query(NO_PARAMETERS);
    (await call.caller()).requireRoot();
    const { level } = await call.body(levelBody);
    if (level < (server.featureLevel ?? 0))
      throw new EtcdError(ErrorCode.InvalidField, "the feature level cannot be lowered", server.etcdIndex);
    await server.raiseFeatureLevel?.(level);
    return call.json({ level: server.featureLevel });
  }
  const handle = server.raiseFeatureLevel === undefined ? null : raise;
  return [{ method: "PUT", path: "/kv/level", feature: "level", handle }];
}
