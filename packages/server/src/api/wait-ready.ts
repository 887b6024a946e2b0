// For programs that call a server directly. Just after a start, its store is empty or stale and misses keys.

import { rejection } from "../errors/rejection.ts";
import type { RequestContext, Readiness } from "./server-api.ts";

/**
 * Resolves when a newly started server is ready for reads.
 *
 * @throws {EtcdError} A rejection with code 300 and the reason, if it does not become ready.
 */
export async function waitUntilReady(readiness: Readiness, context?: RequestContext): Promise<void> {
  const reason = await readiness.wait("state", context?.signal ?? new AbortController().signal);
  if (reason !== null) throw rejection("unavailable", reason);
}
