// A request that was cut off is not carried out. Who changes something and has no use for a body lets it come to
// its end first: a client that went away in the middle did not mean what little arrived.

import type { HttpRequest } from "@kv/rafthttp/http";

/** Whether a body was announced. */
export function hasBody(request: HttpRequest): boolean {
  const length = request.header("content-length");
  return length === undefined ? request.header("transfer-encoding") !== undefined : Number(length) !== 0;
}

/**
 * Resolves when all of a body that nobody reads has come.
 *
 * @throws {HttpBodyError} code `aborted` when it never will.
 */
export async function wholeRequest(request: HttpRequest): Promise<void> {
  if (!hasBody(request)) return;
  const pieces = request.chunks[Symbol.asyncIterator]();
  while ((await pieces.next()).done !== true);
}
