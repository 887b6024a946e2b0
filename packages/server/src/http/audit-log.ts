// Changes of who may do what, and of who belongs to the cluster, stand in the log with who made them.

import type { HttpRequest } from "@kv/rafthttp/http";
import { parseCredentials } from "../auth/credentials.ts";
import type { Logger } from "../logger.ts";

/** Tells that `request` has changed what its path names. */
export function logChange(request: HttpRequest, logger: Logger): void {
  const credentials = parseCredentials(request.header("authorization") ?? "");
  logger.notice(request.method === "DELETE" ? "deleted" : "changed", {
    what: request.path.slice(0, 200),
    by: credentials?.name.slice(0, 100) ?? "",
    from: request.remote.address,
  });
}
