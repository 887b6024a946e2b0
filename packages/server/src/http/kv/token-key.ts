// POST /kv/auth/rotate-key: replaces the key that signs the tokens of the v3 API.

import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { MemberServer } from "../../api/server-api.ts";
import { TOKEN_KEY_PATH } from "../../entries/auth-paths.ts";
import { newRequest } from "../../entries/v2/request.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { route, type Route } from "../routing/route.ts";

/** Creates the route. It deletes the key, and the next login creates a new one. */
export function tokenKeyRoutes(): Route<MemberServer>[] {
  return [
    route({
      method: "POST",
      path: "/kv/auth/rotate-key",
      id: "rotateTokenKey",
      summary: "Replace the key that signs v3 tokens, which revokes all of them; requires root",
      feature: "rotate-key",
      access: "root",
      audit: "changed",
      responses: () => ({ 200: z.object({}) }),
      replay: (call) => call.json({}),
      handle: (call, _, server) => rotate(call, server),
    }),
  ];
}

async function rotate(call: RouteCall, server: MemberServer) {
  try {
    await server.do(newRequest("DELETE", TOKEN_KEY_PATH), call.request);
  } catch (error) {
    if (!(error instanceof EtcdError && error.errorCode === ErrorCode.KeyNotFound)) throw error;
  }
  return call.json({});
}
