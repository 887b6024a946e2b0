// Admission control for quotas: rejects a write or a lease grant that would exceed one.
//
// As with the memory budget, only the member that receives a request decides, before it proposes the request. It counts
// its own proposals in flight but not those of other members, so each member can hand out the same headroom once.
//
// Hot path: `check`, one call per write.

import type { Store } from "@kv/store";
import { isV2Request, type Proposal } from "../entries/kinds.ts";
import { quotaMetrics, type QuotaMetrics } from "./quota-metrics.ts";
import { isQueueClaim } from "./queue-claim.ts";
import { QuotaTable, type Quota } from "./quota-table.ts";
import { changesOf, growthBound, subtreeGrowth, type Change } from "./subtree-growth.ts";

/** Writes in flight reserve a cheap upper bound instead of their exact growth, up to this fraction of the headroom. */
const ESTIMATED_RATIO = 1 / 16;

/** The bytes or leases that a request adds to a quota. */
export interface Charge {
  readonly quota: Quota;
  readonly amount: number;
}

/** The quotas that one member enforces. */
export class Quotas {
  readonly table: QuotaTable;
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
    this.table = new QuotaTable(store);
  }

  /** Returns the charges to `reserve`, null if there are none, or the cause of a rejection. */
  check(request: Proposal): readonly Charge[] | string | null {
    if (!this.table.refresh()) return null;
    const charges = this.#chargesOf(request);
    for (const { quota, amount } of charges) {
      const used = this.table.used(quota) + quota.reserved;
      if (used + amount <= quota.limit) continue;
      if (quota.kind === "bytes" && isQueueClaim(request, this.#store.usage)) continue;
      this.table.countRejection(quota);
      return quota.kind === "bytes"
        ? `the write exceeds the quota of ${quota.name}: ${used} of ${quota.limit} bytes are in use, and it needs ${amount}`
        : `the grant exceeds the quota of user ${quota.name}: ${used} of ${quota.limit} leases are in use`;
    }
    return charges.length === 0 ? null : charges;
  }

  /** Holds the charges of a proposal until it has been applied or has failed. */
  reserve(charges: readonly Charge[], result: Promise<unknown>): void {
    for (const { quota, amount } of charges) quota.reserved += amount;
    const release = (): void => {
      for (const { quota, amount } of charges) quota.reserved -= amount;
    };
    result.then(release, release);
  }

  metrics(): QuotaMetrics {
    return quotaMetrics(this.table);
  }

  #chargesOf(request: Proposal): Charge[] {
    const changes = changesOf(request);
    const quotas: Quota[] = [];
    const charges: Charge[] = [];
    for (const { op, path } of changes) if (op !== "delete") this.table.covering(path, quotas);
    for (const quota of quotas) {
      const amount = this.#bytesOf(changes, quota);
      if (amount > 0) charges.push({ quota, amount });
    }
    if (isV2Request(request)) return charges;
    for (const { op, owner } of request.leaseOps) {
      const quota = op === "grant" && owner !== null ? this.table.find("leases", owner) : undefined;
      if (quota !== undefined) charges.push({ quota, amount: 1 });
    }
    return charges;
  }

  #bytesOf(changes: readonly Change[], quota: Quota): number {
    const usedBytes = this.table.used(quota);
    const boundBytes = growthBound(quota.path, changes);
    if (quota.reserved + boundBytes <= (quota.limit - usedBytes) * ESTIMATED_RATIO) return boundBytes;
    // Above this ceiling, no later delete can make the request fit.
    return subtreeGrowth(this.#store.usage, quota.path, changes, quota.limit + usedBytes);
  }
}
