// Converts the client's nodes to the console's, which have binary values in base64.

import type { KeyEvent as ClientEvent, Node } from "@kv/client";
import { field } from "@kv/client/internal";
import type { EventNode, KeyEvent } from "../live/messages.ts";

export function fromClient({
  key,
  value,
  dir,
  ttl,
  expiration,
  lease,
  createdIndex,
  modifiedIndex,
}: Node): EventNode {
  return {
    key,
    ...(dir && { dir }),
    ...(value !== null && field("value", value)),
    ...(ttl !== null && { ttl }),
    ...(expiration !== null && { expiration }),
    ...(lease !== undefined && { lease }),
    createdIndex,
    modifiedIndex,
  };
}

export function eventOf({ action, node, prevNode }: ClientEvent): KeyEvent {
  return { action, node: fromClient(node), ...(prevNode !== null && { prevNode: fromClient(prevNode) }) };
}

/** Returns the field that carries a value in a request body. */
export function valueField(value: string | Uint8Array): object {
  return field("value", typeof value === "string" ? value.toWellFormed() : value);
}
