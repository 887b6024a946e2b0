// Drops delayed writes whose client has disconnected.

import { setImmediate as nextIteration } from "node:timers/promises";
import type { RequestContext } from "@kv/server";
import { raftError } from "../cache/revision-waiter.ts";

/** An upper bound on the normal write latency. */
const DISCONNECT_GRACE_MS = 200;

/**
 * Returns a check for whether the client has abandoned a write, which could then overwrite the client's newer
 * value. A TCP half-close looks like a disconnect but still expects a response, so the check applies only
 * after a grace period.
 */
export function cancellationCheck(context: RequestContext | undefined): () => boolean {
  const graceEndMs = performance.now() + DISCONNECT_GRACE_MS;
  return () => context !== undefined && performance.now() > graceEndMs && context.signal.aborted;
}

/** Throws if the client has disconnected. Node reads the disconnect one event-loop iteration after the request. */
export async function assertConnected({ signal }: RequestContext): Promise<void> {
  await nextIteration();
  await nextIteration();
  if (signal.aborted)
    throw raftError("etcdserver: the client disconnected before its request was sent to etcd");
}
