// Applies TXN entries and lease ticks to the store, and counts their results. Hot path.

import type { Lease, LeaseFailure, Store } from "@kv/store";
import type { LeaseOp, TxnOutcome, TxnRequest } from "../entries/txn/txn-request.ts";
import type { TxnCounts } from "../stats/metrics.ts";

const COUNTERS = { grant: "granted", renew: "renewed", revoke: "revoked" } as const;

/** The part of the state machine that feature level 1 adds. */
export class TxnApplier {
  readonly #store: Store;
  readonly #counts = { committed: 0, rejected: 0, granted: 0, renewed: 0, revoked: 0, expired: 0 };

  constructor(store: Store) {
    this.#store = store;
  }

  /** Returns a copy of the counts. */
  counts(): TxnCounts {
    return { ...this.#counts };
  }

  /** Applies a decoded entry. `reads` are those of the local client that waits for it. */
  apply({ leaseOps, checks, writes, time }: TxnRequest, reads: readonly string[]): TxnOutcome {
    let revokedPaths: readonly string[] | undefined;
    const leases = leaseOps.map((op) => {
      if (op.op === "revoke") revokedPaths = this.#store.leases.keysOf(op.lease);
      const result = this.#applyLeaseOp(op);
      if (typeof result !== "string") this.#counts[COUNTERS[op.op]]++;
      return result;
    });
    const txn = this.#store.transact({ checks, reads, writes, time });
    if (writes.length > 0) this.#counts[txn.failure === null ? "committed" : "rejected"]++;
    return { txn, leases, revokedPaths };
  }

  /** Applies the lease tick of a SYNC entry. */
  tick(elapsedMs: number): void {
    this.#counts.expired += this.#store.leases.advanceClock(elapsedMs);
  }

  #applyLeaseOp({ op, lease, ttl, owner }: LeaseOp): Lease | LeaseFailure {
    const { leases } = this.#store;
    return op === "grant" ? leases.grant(lease, ttl, owner) : leases[op](lease, owner);
  }
}
