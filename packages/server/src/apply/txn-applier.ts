// Applies TXN entries, V3 entries and lease ticks to the store, and counts their results.

import type { Lease, LeaseFailure, Store } from "@kv/store";
import type { FlatTxnResponse } from "@kv/store/internal";
import type { LeaseOp, TxnOutcome, TxnRequest } from "../entries/txn/txn-request.ts";
import type { V3Outcome, V3Request } from "../entries/v3/v3-request.ts";
import type { TxnCounts } from "../stats/metrics.ts";
import { applyV3 } from "./v3-applier.ts";

const COUNTERS = { grant: "granted", renew: "renewed", revoke: "revoked" } as const;

/** The part of the state machine that feature levels 1 and 2 add. */
export class TxnApplier {
  /** Called for each grant of the v3 API, and for each renewal. */
  onLeaseStarted: ((lease: Lease) => void) | null = null;
  readonly #store: Store;
  readonly #counts = { committed: 0, rejected: 0, granted: 0, renewed: 0, revoked: 0, expired: 0 };
  readonly #v3Writes = { puts: 0, deletes: 0 };

  constructor(store: Store) {
    this.#store = store;
  }

  /** Returns a copy of the counts. */
  counts(): TxnCounts {
    return { ...this.#counts };
  }

  /** Returns the number of v3 puts and deletes that were applied, including those in transactions. */
  v3Writes(): { puts: number; deletes: number } {
    return { ...this.#v3Writes };
  }

  /** Applies a decoded entry. `reads` is null if no client can need the results from this member. */
  apply(request: TxnRequest, reads: readonly string[] | null): TxnOutcome {
    const { leaseOps, checks, writes, time } = request;
    const isFromLeader = request.idHigh === 0 && request.idLow === 0; // see `LeaseExpirer`
    let revokedPaths: readonly string[] | undefined;
    const leases = leaseOps.map((op) => {
      if (op.op === "revoke" && reads !== null) revokedPaths = this.#store.leases.keysOf(op.lease);
      const result = this.#applyLeaseOp(op);
      if (typeof result === "string") return result;
      this.#counts[isFromLeader && op.op === "revoke" ? "expired" : COUNTERS[op.op]]++;
      if (op.op === "renew") this.onLeaseStarted?.(result);
      return result;
    });
    const txn = this.#store.transact({ checks, reads: reads ?? [], writes, time });
    if (writes.length > 0) this.#counts[txn.failure === null ? "committed" : "rejected"]++;
    const hasEvent = reads?.length === 1 && txn.writes.length === 1 && writes[0]?.op === "set";
    const [event] = hasEvent ? this.#store.changes.from(txn.index) : [];
    return { txn, leases, revokedPaths, event };
  }

  /** Applies a decoded V3 entry. `wantsResults` is true if a local client waits for it. */
  applyV3(request: V3Request, wantsResults: boolean): V3Outcome {
    const outcome = applyV3(this.#store, request, wantsResults);
    const isApplied = typeof outcome !== "string";
    if (request.txn !== undefined) this.#counts[isApplied ? "committed" : "rejected"]++;
    else if (isApplied) this.#counts.granted++;
    if (isApplied && "lease" in outcome) this.onLeaseStarted?.(outcome.lease);
    if (isApplied && "responses" in outcome) this.#countV3Writes(outcome);
    return outcome;
  }

  /** Applies the lease tick of a SYNC entry. */
  tick(elapsedMs: number): void {
    this.#counts.expired += this.#store.leases.advanceClock(elapsedMs);
  }

  #countV3Writes({ responses }: FlatTxnResponse): void {
    for (const { responsePut, responseDeleteRange, responseTxn } of responses) {
      if (responsePut) this.#v3Writes.puts++;
      else if (responseDeleteRange) this.#v3Writes.deletes++;
      else if (responseTxn) this.#countV3Writes(responseTxn);
    }
  }

  #applyLeaseOp({ op, lease, ttl, owner }: LeaseOp): Lease | LeaseFailure {
    const { leases } = this.#store;
    return op === "grant" ? leases.grant(lease, ttl, owner) : leases[op](lease, owner);
  }
}
