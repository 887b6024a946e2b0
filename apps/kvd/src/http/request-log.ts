// At level DEBUG a line for each request, as etcd 2.3 has it: it tells which programs still ask, and who writes a key. The
// query is left out, as values may stand there.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Logger } from "./logger.ts";

/** `handler`, with each request in the log while that prints such lines. At other levels this costs one comparison. */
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
