// Audit log: records changes to users, roles and cluster membership, and which user made them.

import type { HttpRequest } from "@kv/rafthttp/http";
import { parseCredentials } from "../auth/credentials.ts";
import type { Logger } from "../logger.ts";

/** Logs that `request` changed or deleted the resource at its path. */
export function logChange(request: HttpRequest, logger: Logger): void {
  const credentials = parseCredentials(request.header("authorization") ?? "");
  logger.notice(request.method === "DELETE" ? "deleted" : "changed", {
    what: request.path.slice(0, 200),
    by: credentials?.name.slice(0, 100) ?? "",
    from: request.remote.address,
  });
}
