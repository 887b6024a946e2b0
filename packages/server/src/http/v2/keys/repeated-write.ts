// Rebuilds the result of a v2 write from its recorded outcome.

import { assert } from "@kv/shared/assert";
import { EtcdError, StoreEvent } from "@kv/store";
import type { Outcome } from "../../../entries/once/outcome.ts";
import type { Request } from "../../../entries/v2/request.ts";

/** `request` is the repeat, which supplies the written value. It is null if the repeat has not been parsed. */
export function resultOfRepeat(
  { index, event, failure }: Outcome,
  request: Request | null,
): StoreEvent | EtcdError {
  if (failure !== undefined) return new EtcdError(failure.errorCode, failure.cause, index);
  assert(event !== undefined, "a v2 write has an event or a failure");
  const { action, node, prevNode } = event;
  const refresh = request?.refresh === true;
  const written = (refresh ? prevNode?.value : request?.val) ?? null;
  const value = node.value === null || node.dir ? node.value : written;
  return new StoreEvent(action, { ...node, value }, prevNode, index, { refresh });
}
