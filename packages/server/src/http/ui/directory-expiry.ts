// Finds the directory TTLs that limit a key's lifetime. A node does not show them, and its reader may have no
// permission to read the directories.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { NodeView, StoreEvent } from "@kv/store";
import { namesAround } from "@kv/store/internal";
import { checkReadable, type LocalState } from "../../api/local-state.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import type { RouteCall } from "../routing/route-call.ts";

/** The number of events that one slice of the search reads. */
const SLICE_EVENTS = 1_000;

interface Expiring {
  readonly path: string;
  readonly expiration: bigint;
}

/**
 * Returns the directory at or above a key that expires first, with its remaining time. With `since`, `wasRemoved`
 * reports whether such a directory has been removed after that index, so that a write would recreate it without a TTL.
 */
export async function directoryExpiry(
  call: RouteCall,
  since: number | undefined,
  { local, pacer }: LocalReads,
  now: () => bigint,
): Promise<object> {
  const key = cleanKey(call.param || "/");
  call.caller.require({ key, isWrite: false, recursive: false });
  checkReadable(local);
  const path = storePath(key);
  const { store } = local;
  const query = { names: namesAround(path) };
  const last = store.index;
  let wasRemoved = false;
  for (let checked = since ?? last; checked < last && !wasRemoved;) {
    await pacer.wait(clientIdentity(call.request));
    call.request.signal.throwIfAborted();
    const range = store.changes.nextRange(query, Math.max(checked + 1, store.changes.startIndex), last);
    checked = Math.max(range.through, range.from - 1);
    let count = 0;
    for (const event of store.changes.from(range.from)) {
      if (event.etcdIndex > checked) break;
      wasRemoved ||= removesExpiring(store, event, path);
      if (++count === SLICE_EVENTS) checked = event.etcdIndex;
    }
  }
  const first = expiringDirectory(local, path);
  const directory = first && {
    key: clientKey(first.path),
    leftMs: Math.max(0, Number((first.expiration - now()) / 1_000_000n)),
  };
  return { directory, wasRemoved };
}

/** Returns the directory at or above a store path that expires first, or null if none has a TTL. */
export function expiringDirectory({ store }: LocalState, path: string): Expiring | null {
  return firstToExpire(store.peekNode(KEYS_NAMESPACE), KEYS_NAMESPACE, path);
}

function removesExpiring(store: LocalState["store"], event: StoreEvent, path: string): boolean {
  const { action, node, prevNode } = event;
  if ((action !== "delete" && action !== "expire") || prevNode?.dir !== true) return false;
  if (!path.startsWith(`${node.key}/`)) return false;
  return (
    prevNode.expiration !== null || firstToExpire(store.changes.removedBy(event), node.key, path) !== null
  );
}

/** Descends from the directory `top`, which is at `topPath`, toward `path`. */
function firstToExpire(top: NodeView | null, topPath: string, path: string): Expiring | null {
  let first: Expiring | null = null;
  let [node, at] = [top, topPath];
  for (const name of path.slice(topPath.length + 1).split("/")) {
    node = node?.children?.get(name) ?? null;
    if (node === null || node.children === null) break;
    at += `/${name}`;
    const { expiration } = node;
    if (expiration !== null && (first === null || expiration < first.expiration))
      first = { path: at, expiration };
  }
  return first;
}
