// Drops a delayed write if its client has disconnected. The client may have retried on another member, and
// proposing the old write now could overwrite the newer value. Check only after a delay: a TCP half-close
// looks like a disconnect, but that client still expects a response.

import { ListenerClosingError } from "@kv/rafthttp/http";
import type { EtcdError } from "@kv/store";
import type { RequestContext } from "../api/server-api.ts";
import { rejection } from "../errors/rejection.ts";

/**
 * Reports whether the client has disconnected. A closing listener does not count, because its clients still
 * expect responses.
 */
export function isCancelled({ signal }: RequestContext): boolean {
  return signal.aborted && !(signal.reason instanceof ListenerClosingError);
}

/** Returns the error for a write that was dropped and will never be applied. */
export function cancelledError(): EtcdError {
  return rejection("unavailable", "etcdserver: the client has gone before its request was proposed");
}
