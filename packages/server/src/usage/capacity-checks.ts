// Diagnostic checks that warn before a shared limit rejects requests, and name its largest consumer.

import type { Store } from "@kv/store";
import type { Check } from "../diagnostics/runner.ts";
import { leaseLimit } from "../memory/lease-limit.ts";
import type { MemoryBudget } from "../memory/budget.ts";
import { usedRatio, type QuotaTable } from "../memory/quota-table.ts";
import { largestConsumer } from "./largest-children.ts";

/** `kvctl cluster status` and the alert rules use the same threshold. */
const WARNING_RATIO = 0.8;

const LOGGED_KEY_UNITS = 200;

/** Creates the checks of the keys' budget, the lease limit and the quotas. */
export function capacityChecks(
  store: Store,
  budget: Pick<MemoryBudget, "limit">,
  quotas: QuotaTable,
): readonly Check<unknown>[] {
  const consumerOf = (key: string) => {
    const { largest, largestBytes } = largestConsumer(store.usage, key);
    return { largest: largest.slice(0, LOGGED_KEY_UNITS), largestBytes };
  };
  let quotaWarnings = 0;
  return [
    {
      code: "memory-budget-nearly-full",
      severity: "warn",
      message: "keys use at least 80% of their memory budget",
      test() {
        const [usedBytes, limitBytes] = [store.treeBytes, budget.limit.keysBytes];
        if (usedBytes < limitBytes * WARNING_RATIO) return null;
        // Leases count towards this budget, and can fill a small one.
        return { usedBytes, limitBytes, ...consumerOf("/"), ...largestLeaseOwner(store) };
      },
    },
    {
      code: "leases-nearly-exhausted",
      severity: "warn",
      message: "at least 80% of the cluster's leases are in use",
      test() {
        const [used, limit] = [store.leases.size, leaseLimit(budget.limit.keysBytes, store.featureLevel)];
        return used < limit * WARNING_RATIO ? null : { used, limit, ...largestLeaseOwner(store) };
      },
    },
    {
      code: "quota-nearly-full",
      severity: "warn",
      message: "at least 80% of a quota is in use",
      test() {
        const full = quotas.statuses().filter((quota) => usedRatio(quota) >= WARNING_RATIO);
        // Rotate, so that a quota that stays full does not hide the others.
        const quota = full.length === 0 ? undefined : full[quotaWarnings++ % full.length];
        if (quota === undefined) return null;
        return {
          ...quota,
          ...(quota.kind === "bytes" && consumerOf(quota.name)),
          otherQuotas: full.length - 1,
        };
      },
    },
  ];
}

function largestLeaseOwner(store: Store): { user: string; userLeases: number } | null {
  let largest = null;
  for (const [owner, userLeases] of store.usage.leasesByOwner)
    if (largest === null || userLeases > largest.userLeases) largest = { user: owner ?? "", userLeases };
  return largest;
}
