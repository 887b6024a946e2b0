// Selects the quotas that the metrics name. Metrics need no credentials, so they name directories but never a user.

import { usedRatio, type QuotaTable } from "./quota-table.ts";

/**
 * The length of two lists of directories in the metrics: the fullest, and those that most recently rejected a
 * write.
 */
const NAMED_MAX = 20;

/** A directory's quota, and the writes that it has rejected on this member. */
interface DirectoryMetrics {
  readonly directory: string;
  readonly usedBytes: number;
  readonly limitBytes: number;
  readonly usedRatio: number;
  readonly rejected: number;
}

/** The use of the quotas, and their rejections on this member. */
export interface QuotaMetrics {
  /** The used fraction of the fullest quota, or 0 if there is none. */
  readonly maxUsedRatio: number;
  /** The used fraction of the fullest lease quota, or 0 if there is none. */
  readonly maxLeaseRatio: number;
  readonly rejected: number;
  /** Returns a bounded number of directories. It is a function, because only a scrape needs to rank them. */
  directories(): readonly DirectoryMetrics[];
}

/** Returns the current metrics of a table. */
export function quotaMetrics(table: QuotaTable): QuotaMetrics {
  const all = table.all().map((quota) => {
    const used = table.used(quota);
    return { quota, used, ratio: usedRatio({ used, limit: quota.limit }) };
  });
  const maxRatio = (some: typeof all): number => some.reduce((most, { ratio }) => Math.max(most, ratio), 0);
  return {
    maxUsedRatio: maxRatio(all),
    maxLeaseRatio: maxRatio(all.filter(({ quota }) => quota.kind === "leases")),
    rejected: table.rejected,
    directories() {
      const fullest = all.filter(({ quota }) => quota.kind === "bytes").toSorted((a, b) => b.ratio - a.ratio);
      const rejecting = fullest
        .filter(({ quota }) => quota.rejected > 0)
        .toSorted((a, b) => b.quota.lastRejection - a.quota.lastRejection);
      const named = new Set([...fullest.slice(0, NAMED_MAX), ...rejecting.slice(0, NAMED_MAX)]);
      return Array.from(named, ({ quota, used, ratio }) => ({
        directory: quota.name,
        usedBytes: used,
        limitBytes: quota.limit,
        usedRatio: ratio,
        rejected: quota.rejected,
      }));
    },
  };
}
