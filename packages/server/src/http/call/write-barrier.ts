// Brings a member's accounts up to date before it authorizes a write whose entry has no guards.

import { NONE } from "@kv/raft";
import type { RequestContext, Server } from "../../api/server-api.ts";
import type { Request } from "../../entries/v2/request.ts";
import { allowUnguarded, getsGuards } from "../../propose/access-guards.ts";
import { cancelledError, isCancelled } from "../../propose/cancellation.ts";

/** A barrier takes one round trip. After a wait this long, the client may have retried on another member. */
const DELAYED_MS = 500;

/** Reports whether an authorized v2 write of a key needs the barrier. Level 0 keeps etcd 2's behaviour. */
export function needsBarrier({ mode }: Server, write: Request, request: RequestContext): boolean {
  return mode === "kv" && !getsGuards(write, request);
}

/** Waits for a read barrier. @throws {EtcdError} 300 on timeout, or if the client of a delayed write has gone. */
export async function writeBarrier(server: Server, request: RequestContext): Promise<void> {
  const [startMs, wasLeaderless] = [performance.now(), server.leader === NONE];
  await server.readBarrier(request);
  if ((wasLeaderless || performance.now() - startMs > DELAYED_MS) && isCancelled(request))
    throw cancelledError();
  allowUnguarded(request);
}
