// Ends the leases of the v3 API on time. As in etcd, the leader revokes them.
//
// The lease clock adds a second to each deadline, which is part of the data format. It still ends every lease that this
// mechanism leaves alone, such as one that a previous leader has renewed.

import type { Lease, Store } from "@kv/store";
import { isV3Lease, LEASE_LIMITS } from "@kv/store/internal";
import { SYNC_INTERVAL_MS } from "../config/config.ts";
import type { Proposal } from "../entries/kinds.ts";
import { encodeTxnRequest } from "../entries/txn/txn-codec.ts";
import { newTxnRequest, type LeaseOp } from "../entries/txn/txn-request.ts";
import { unappliedRequests, type LeaderLog } from "./unapplied.ts";

/** The time after the TTL in which a renewal can still arrive. */
const GRACE_MS = 200;

/** No more of a pause counts, because clients could not renew during it. */
const PAUSE_MAX_MS = 500;

/** An entry ends no further lease after this many leases and keys. */
const ENTRY_ITEMS = 2_048;

/** The most leases that a sweep examines. Any others wait for the next tick. */
const ENDING_MAX = LEASE_LIMITS.count;

export interface LeaseExpirerDeps extends LeaderLog {
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly leases: Pick<Store["leases"], "clockMs" | "dueBy" | "get" | "keyCountOf">;
}

/** The leader's own timers for leases. */
export class LeaseExpirer {
  readonly #deps: LeaseExpirerDeps;
  #term: number | null = null;
  /** When each lease is due, in running time. A renewal replaces the lease's record. */
  #dueAtMs = new WeakMap<Lease, number>();
  #runningMs = 0;
  #countedUntilMs = 0;
  /** The leases whose TTL ends by the tick after `clockMs`. Without quorum, no tick adds to them. */
  #ending = { clockMs: 0, leases: [] as readonly Lease[] };

  constructor(deps: LeaseExpirerDeps) {
    this.#deps = deps;
  }

  /** Call it when a grant or a renewal is applied, which is after its client has sent it. */
  started(lease: Lease): void {
    if (isV3Lease(lease) && this.#advance())
      this.#dueAtMs.set(lease, this.#runningMs + lease.ttl * 1_000 + GRACE_MS);
  }

  /** Proposes the end of the leases that are due. Call it periodically. */
  sweep(): void {
    const { leases, submit } = this.#deps;
    const due = this.#advance() ? this.#due() : [];
    // A revocation has no condition, so it must not follow a renewal whose client is about to be told that it succeeded.
    const requests = due.length === 0 ? null : unappliedRequests(this.#deps, 1);
    if (requests === null) return;
    const pending = leasesIn(requests);
    const leaseOps: LeaseOp[] = [];
    let count = 0;
    for (const { id } of due) {
      if (!pending.has(id)) leaseOps.push({ op: "revoke", lease: id, ttl: 0, owner: null });
      if ((count += 1 + leases.keyCountOf(id)) >= ENTRY_ITEMS) break;
    }
    if (leaseOps.length > 0) submit(encodeTxnRequest(newTxnRequest({ leaseOps })));
  }

  #due(): Lease[] {
    const { leases } = this.#deps;
    const { clockMs } = leases;
    const limitMs = clockMs + LEASE_LIMITS.tickMs + SYNC_INTERVAL_MS;
    if (clockMs !== this.#ending.clockMs)
      this.#ending = { clockMs, leases: leases.dueBy(limitMs, ENDING_MAX) };
    return this.#ending.leases.filter(
      (lease) =>
        (this.#dueAtMs.get(lease) ?? Number.POSITIVE_INFINITY) <= this.#runningMs &&
        leases.get(lease.id, null) === lease,
    );
  }

  /** Updates the running time. Returns false on a follower. */
  #advance(): boolean {
    const term = this.#deps.leaderTerm();
    if (term !== this.#term) [this.#term, this.#dueAtMs] = [term, new WeakMap()];
    if (term === null) return false;
    const nowMs = this.#deps.now();
    this.#runningMs += Math.min(nowMs - this.#countedUntilMs, PAUSE_MAX_MS);
    this.#countedUntilMs = nowMs;
    return true;
  }
}

/** Returns the leases that these requests grant, renew or revoke. */
function leasesIn(requests: readonly Proposal[]): Set<string | null> {
  const ids = new Set<string | null>();
  for (const request of requests) {
    if (request.method === "TXN") for (const { lease } of request.leaseOps) ids.add(lease);
    else if (request.method === "V3" && request.grant) ids.add(request.grant.id);
  }
  return ids;
}
