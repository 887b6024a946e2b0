// Removes stored values from the outcome of a write, for a caller that may write the key but not read it.

import { ErrorCode, EtcdError, StoreEvent } from "@kv/store";
import { withValue } from "../../../entries/once/outcome.ts";
import type { Request } from "../../../entries/v2/request.ts";

/** Returns the event without the previous value. A refresh also loses its own value, which the caller did not send. */
export function eventWithoutValues(event: StoreEvent, request: Request): StoreEvent {
  const node = request.refresh === true ? withValue(event.node, null) : event.node;
  const prevNode = event.prevNode === null ? null : withValue(event.prevNode, null);
  return new StoreEvent(event.action, node, prevNode, event.etcdIndex, { refresh: event.refresh });
}

/** Replaces the cause of a failed comparison of values with the key, as in the errors of /kv/. */
export function errorWithoutValues(error: EtcdError, request: Request): EtcdError {
  if (error.errorCode !== ErrorCode.CompareFailed || request.prevValue === "") return error;
  return new EtcdError(error.errorCode, request.path, error.index);
}
