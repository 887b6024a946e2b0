// Identifies the key of a lock or a queue claim by its value and its createdIndex.
//
// An undo or an import can recreate a deleted key with the same value, after another client has taken over. Only
// the createdIndex distinguishes that copy. The value is still needed, because a restore can reuse indexes.

import type { Client } from "../client.ts";
import { keyHeartbeat, removeLost, removeOwn } from "./keep-alive.ts";
import type { Confirm, Heartbeat, OwnKey } from "./keep-alive.ts";

/**
 * Returns the heartbeat of a key with a unique value, which fails if the key was recreated. If `createdIndex` is
 * unknown, the first refresh determines it.
 */
export function exclusiveHeartbeat(
  client: Client,
  { createdIndex, ...own }: Omit<OwnKey, "createdIndex"> & { readonly createdIndex?: number | undefined },
  confirm?: Confirm,
): Heartbeat {
  let original = createdIndex;
  return keyHeartbeat(client, own, async (node, limits) => {
    original ??= node.createdIndex;
    if (node.createdIndex !== original) forfeit(client, own, RECREATED);
    await confirm?.(node.modifiedIndex, limits);
  });
}

/** The reason for the loss of a key whose createdIndex has changed. */
export const RECREATED = "the key was deleted and recreated";

/** Fails a heartbeat, and starts deleting the key so that it does not block other clients. */
export function forfeit(
  client: Client,
  { key, value }: Pick<OwnKey, "key" | "value">,
  reason: string,
): never {
  void removeLost(client, (limits) => removeOwn(client, { key, value }, limits));
  throw new Error(reason);
}
