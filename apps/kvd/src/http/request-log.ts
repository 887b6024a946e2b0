// Logs each request at DEBUG level, as etcd 2.3 does, which shows who still uses the server and who writes a
// key. The query is omitted because it may contain values.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Logger } from "../log/logger.ts";

/** Adds request logging to `handler`. Above DEBUG level it costs one comparison. */
export function withRequestLog(
  handler: HttpHandler,
  logger: Pick<Logger, "debug" | "isPrinted">,
): HttpHandler {
  return (request) => {
    if (logger.isPrinted("debug")) {
      const { method, path, remote } = request;
      logger.debug("request", { method, path, from: remote.address });
    }
    return handler(request);
  };
}
