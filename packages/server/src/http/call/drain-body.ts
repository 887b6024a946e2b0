// Prevents truncated requests from being executed. A mutating handler that ignores the body must drain it
// first, because a client that disconnects mid-request did not intend the partial request to take effect.

import type { HttpRequest } from "@kv/rafthttp/http";
import { fromBodyError } from "../../errors/rejection.ts";

/** Reports whether the request headers declare a body. */
export function hasBody(request: HttpRequest): boolean {
  const length = request.header("content-length");
  return length === undefined ? request.header("transfer-encoding") !== undefined : Number(length) !== 0;
}

/**
 * Reads and discards the request body.
 *
 * @throws {HttpBodyError} with code `aborted` if the body is truncated.
 */
export async function drainBody(request: HttpRequest): Promise<void> {
  if (!hasBody(request)) return;
  const chunks = request.chunks[Symbol.asyncIterator]();
  try {
    while ((await chunks.next()).done !== true);
  } catch (error) {
    throw fromBodyError(error);
  }
}
