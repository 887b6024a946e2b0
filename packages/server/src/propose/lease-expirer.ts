// Ends the leases of the v3 API on time. As in etcd, the leader revokes them.
//
// The lease clock adds a second to each deadline, which is part of the data format. It still ends every lease that this
// mechanism leaves alone, such as one that a previous leader has renewed. Hot path: `started`.

import { LEASE_LIMITS, type Lease, type Store } from "@kv/store";
import { SYNC_INTERVAL_MS } from "../config/config.ts";
import { decodeEntry, kindOfEntry } from "../entries/kinds.ts";
import { encodeTxnRequest } from "../entries/txn/txn-codec.ts";
import { newTxnRequest, type LeaseOp } from "../entries/txn/txn-request.ts";

/** The time after the TTL in which a renewal can still arrive. */
const GRACE_MS = 200;

/** No more of a pause counts, because clients could not renew during it. */
const PAUSE_MAX_MS = 500;

/** An entry ends no further lease after this many leases and keys. */
const ENTRY_ITEMS = 2_048;

/** A leader with more unapplied entries is overloaded, and does not spend time on decoding them. */
const UNAPPLIED_MAX = { count: 4_096, bytes: 4 * 1024 * 1024 };

export interface LeaseExpirerDeps {
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly leases: Pick<Store["leases"], "all" | "clockMs" | "get" | "keyCountOf">;
  /** See `LeaseTickerDeps`. */
  readonly leaderTerm: () => number | null;
  /** Returns the entries that may be applied before one that is submitted now, and have not been yet. */
  readonly unapplied: () => readonly Uint8Array[];
  /** Appends an entry in the current term, or never. */
  readonly submit: (data: Uint8Array) => void;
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
    if (lease.floor !== undefined && this.#advance())
      this.#dueAtMs.set(lease, this.#runningMs + lease.ttl * 1_000 + GRACE_MS);
  }

  /** Proposes the end of the leases that are due. Call it periodically. */
  sweep(): void {
    const { leases, unapplied, submit } = this.#deps;
    const due = this.#advance() ? this.#due() : [];
    // A revocation has no condition, so it must not follow a renewal whose client is about to be told that it succeeded.
    const pending = due.length === 0 ? null : leasesIn(unapplied());
    if (pending === null) return;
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
      this.#ending = { clockMs, leases: leases.all().filter(({ deadlineMs }) => deadlineMs <= limitMs) };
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

/** Returns the leases that these entries grant, renew or revoke, or null if there are too many entries. */
function leasesIn(entries: readonly Uint8Array[]): Set<string | null> | null {
  const sizeBytes = entries.reduce((sum, data) => sum + data.length, 0);
  if (entries.length > UNAPPLIED_MAX.count || sizeBytes > UNAPPLIED_MAX.bytes) return null;
  const ids = new Set<string | null>();
  for (const data of entries) {
    const request = kindOfEntry(data).level === 0 ? null : decodeEntry(data);
    if (request?.method === "TXN") for (const { lease } of request.leaseOps) ids.add(lease);
    else if (request?.method === "V3" && request.grant) ids.add(request.grant.id);
  }
  return ids;
}
