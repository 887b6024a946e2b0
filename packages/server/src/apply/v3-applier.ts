// Applies V3 entries to the store.

import { assert } from "@kv/shared/assert";
import type { Store } from "@kv/store";
import { LEASE_FENCE_PREFIX } from "../entries/auth-paths.ts";
import { holdsGuards, type V3Outcome, type V3Request } from "../entries/v3/v3-request.ts";

/** Applies a decoded entry. `wantsResults` is true if a local client waits. */
export function applyV3(store: Store, request: V3Request, wantsResults: boolean): V3Outcome {
  const { txn, grant } = request;
  const user = request.user?.name ?? null;
  if (!holdsGuards(request, store)) return "guard-failed";
  if (txn !== undefined) {
    const mayAttach = (id: string): boolean =>
      store.leases.get(id, user) !== null && store.peekNode(LEASE_FENCE_PREFIX + id) === null;
    return store.flat.apply(txn, { mayAttach, wantsResults });
  }
  assert(grant !== undefined && grant.id !== null, "an entry without a transaction grants a lease");
  const lease = store.leases.grantFlat(grant.id, grant.ttl, user, grant.keptDepth);
  return typeof lease === "string" ? lease : { lease, revision: store.index };
}
