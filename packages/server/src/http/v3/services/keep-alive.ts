// The renewals of one LeaseKeepAlive call. A client renews all its leases on one stream, so the renewals of a batch
// share a raft entry.

import { KvError, KvErrorCode } from "../../../errors/kv-error.ts";
import { authorizeHolder, leaseUserOf } from "../../call/lease-access.ts";
import type { V3Call } from "../call.ts";
import { isOwnLease, requireHolder, visibleLease } from "../foreign-leases.ts";
import type { V3Deps } from "../method.ts";

type Batch = readonly { readonly id: string | null }[];

/** A renewal takes about 1 KB until it is applied. Beyond the total, each call continues with a few at a time. */
const IN_FLIGHT = { total: 4_096, perCall: 16 };

/** A lease that does not exist has the TTL 0. */
interface Renewal {
  readonly id: string | null;
  readonly ttl: number;
}

/** Yields the results of the requests. `inFlight` counts the renewals of all calls. */
export async function* keepAlive(
  call: V3Call,
  batches: AsyncIterable<Batch>,
  inFlight: { count: number },
  deps: V3Deps,
): AsyncGenerator<readonly Renewal[], void, void> {
  for await (const batch of batches) {
    const { users, denials } = await authorizeBatch(call, batch, deps);
    // A denial ends the stream, but must not make the client's other leases expire.
    const permitted = batch.filter(({ id }) => !denials.has(id));
    while (permitted.length > 0) {
      const part = permitted.splice(0, Math.max(IN_FLIGHT.perCall, IN_FLIGHT.total - inFlight.count));
      inFlight.count += part.length;
      const renewals = part.map(({ id }) => renew(call, id, users.get(id) ?? null, deps));
      yield await Promise.all(renewals).finally(() => (inFlight.count -= part.length));
    }
    for (const error of denials.values()) throw error;
  }
}

/** Returns for each lease the user in whose name it is renewed, or the reason why it is not. Root needs neither. */
async function authorizeBatch(
  call: V3Call,
  batch: Batch,
  deps: V3Deps,
): Promise<{ users: Map<string | null, string | null>; denials: Map<string | null, unknown> }> {
  const [users, denials] = [new Map<string | null, string | null>(), new Map<string | null, unknown>()];
  const { local } = deps.leases;
  if (call.caller.identity.isRoot) return { users, denials };
  // A lagging member may know neither another user's lease nor its keys.
  if (batch.some(({ id }) => !isOwnLease(call, id, deps))) await call.readBarrier();
  for (const id of new Set(batch.map((request) => request.id))) {
    try {
      const lease = visibleLease(call, id, deps);
      const isOwnAndEmpty = lease?.owner === call.caller.identity.name && local.keyCountOf(id ?? "") === 0;
      if (isOwnAndEmpty) requireHolder(call, deps);
      else if (lease !== null) await authorizeHolder(call, local, lease);
      users.set(id, lease?.owner ?? leaseUserOf(call.caller.identity));
    } catch (error) {
      denials.set(id, error);
    }
  }
  return { users, denials };
}

/** Each renewal counts as a write, as it does in /kv/. */
async function renew(
  call: V3Call,
  id: string | null,
  user: string | null,
  { leases, server }: V3Deps,
): Promise<Renewal> {
  server.usage.clients.counterOf(call.request, call.caller.identity.name).count(true, false);
  try {
    return { id, ttl: (await leases.renew(id ?? "", user)).ttl };
  } catch (error) {
    if (!(error instanceof KvError) || error.errorCode !== KvErrorCode.LeaseNotFound) throw error;
    return { id, ttl: 0 };
  }
}
