// Audit log: records administrative actions, and which user requested them.

import type { HttpRequest } from "@kv/rafthttp/http";
import { parseCredentials } from "../auth/credentials.ts";
import type { Logger } from "../logger.ts";

/** What a request did to the resource at its path. */
export type AuditAction = "changed" | "deleted" | "exported";

/** Logs that `request` changed or deleted the resource at its path. */
export function logChange(request: HttpRequest, logger: Logger): void {
  logAction(request.method === "DELETE" ? "deleted" : "changed", request, logger);
}

/** Logs an action with the request's path, user and address. */
export function logAction(action: AuditAction, request: HttpRequest, logger: Logger): void {
  const credentials = parseCredentials(request.header("authorization") ?? "");
  logger.notice(action, {
    what: request.path.slice(0, 200),
    by: credentials?.name.slice(0, 100) ?? "",
    from: request.remote.address,
  });
}
