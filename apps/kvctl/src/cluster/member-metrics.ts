// Reads a member's version, feature level and memory use for `cluster status`. Import this file lazily.

import type { Client, Member } from "@kv/client";
import { nullOnFailure } from "../errors/format-error.ts";
import type { MemberDetails } from "./responses.ts";

const MIB = 1024 * 1024;

/** The used fraction of a limit at which the members log a warning too. */
const WARNING_RATIO = 0.8;

/** A warning states no percentage from this ratio on. */
const PERCENTAGE_MAX_RATIO = 10;

/** A field is null if the member is unreachable or does not report it. */
export interface MemberMetrics {
  /** The program and its version, such as `kvd 1.5.0` or `etcd 2.3.8`. */
  readonly version: string | null;
  readonly featureLevel: number | null;
  /** The memory budget for keys. */
  readonly memory: {
    readonly usedBytes: number;
    readonly budgetBytes: number;
    readonly full: boolean;
    /** The IDs of the members that set the budget, if others have more memory. */
    readonly limitedBy?: readonly string[] | undefined;
  } | null;
}

/** A member's metrics, with the used fractions of the lease limit and of the fullest quota. */
interface MemberReport extends MemberMetrics {
  readonly leaseRatio: number;
  readonly quotaRatio: number;
}

/** Returns a member's fields from `/kv/members`. If etcd has responded instead, it reads that member's metrics. */
export async function readMemberMetrics(
  client: Client,
  member: Member,
  details: readonly MemberDetails[] | null,
): Promise<MemberReport | null> {
  const {
    version = null,
    featureLevel = null,
    memory = null,
    leaseRatio,
    quotaRatio,
  } = details?.find(({ id }) => id === member.id) ?? {};
  const listed = {
    version: version === null ? "kvd" : `kvd ${version}`,
    featureLevel,
    memory,
    leaseRatio: leaseRatio ?? 0,
    quotaRatio: quotaRatio ?? 0,
  };
  if (featureLevel !== null) return listed;
  const scraped = await scrapeMetrics(client, member);
  return scraped?.version === null && version !== null ? listed : scraped;
}

/** Reads a member's metrics at the first of its client URLs that responds. */
async function scrapeMetrics(client: Client, { clientURLs }: Member): Promise<MemberReport | null> {
  for (const endpoint of clientURLs) {
    const reported = await client.version({ endpoint }).catch(nullOnFailure);
    if (reported === null) continue;
    const text = (await readText(client.download("/metrics", { endpoint })).catch(nullOnFailure)) ?? "";
    const usedBytes = sample(text, 'kv_memory_used_bytes{area="keys"}');
    const budgetBytes = sample(text, 'kv_memory_budget_bytes{area="keys"}');
    const full = sample(text, "kv_memory_budget_full") === 1;
    return {
      version: versionIn(text, reported.etcdserver),
      featureLevel: sample(text, "kv_feature_level"),
      memory: usedBytes === null || budgetBytes === null ? null : { usedBytes, budgetBytes, full },
      leaseRatio: (sample(text, "kv_leases") ?? 0) / (sample(text, "kv_leases_limit") ?? Infinity),
      quotaRatio: sample(text, "kv_quota_max_used_ratio") ?? 0,
    };
  }
  return null;
}

/** Returns the raft index that an endpoint has applied, or null if it does not respond in time. */
export async function readAppliedIndex(
  client: Client,
  endpoint: string,
  timeoutMs: number,
): Promise<number | null> {
  const text = await readText(client.download("/metrics", { endpoint, timeoutMs })).catch(nullOnFailure);
  return sample(text ?? "", "etcd_server_proposals_applied_total");
}

/** Returns lines with the cluster's feature level and memory use, as far as they are known. */
export function summarizeMetrics(
  members: readonly (MemberMetrics & {
    readonly id: string;
    readonly name: string;
    readonly role: string | null;
  })[],
): string[] {
  const levels = members.flatMap(({ featureLevel }) => featureLevel ?? []);
  const memories = members.flatMap(({ memory, role }) => (role === "learner" ? [] : (memory ?? [])));
  const lines = levels.length === 0 ? [] : [`Feature level: ${Math.max(...levels)}`];
  if (memories.length === 0) return lines;
  const used = Math.max(...memories.map(({ usedBytes }) => usedBytes)) / MIB;
  const budget = Math.min(...memories.map(({ budgetBytes }) => budgetBytes)) / MIB;
  lines.push(
    `Memory for keys: ${used.toFixed(1)} of ${budget.toFixed(1)} MiB (${Math.round((100 * used) / budget)}%)`,
  );
  const smallest = members.filter(({ id }) => memories.some(({ limitedBy }) => limitedBy?.includes(id)));
  if (smallest.length > 0)
    lines.push(
      `The memory for keys is limited by ${smallest.map(({ id, name }) => `${name} (${id})`).join(", ")}.`,
    );
  if (memories.some(({ full }) => full))
    lines.push(
      "The memory budget is full and is rejecting writes. Delete keys or give the members more memory.",
    );
  return lines;
}

/** Returns a warning for each shared limit that is nearly reached on any member. */
export function capacityWarnings(members: readonly (MemberReport | null)[]): string[] {
  const warning = (limit: string, command: string, ratioOf: (member: MemberReport) => number): string[] => {
    const ratio = Math.max(...members.map((member) => (member === null ? 0 : ratioOf(member))));
    if (ratio >= PERCENTAGE_MAX_RATIO) return [`More than 100% of ${limit} is in use. See kvctl ${command}.`];
    return ratio >= WARNING_RATIO
      ? [`${Math.round(100 * ratio)}% of ${limit} is in use. See kvctl ${command}.`]
      : [];
  };
  return [
    ...warning("the memory for keys", "du", ({ memory }) =>
      memory ? memory.usedBytes / memory.budgetBytes : 0,
    ),
    ...warning("the limit on leases", "top", ({ leaseRatio }) => leaseRatio),
    ...warning("a quota", "quota list", ({ quotaRatio }) => quotaRatio),
  ];
}

async function readText(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const parts: Uint8Array[] = [];
  for await (const chunk of chunks) parts.push(chunk);
  return Buffer.concat(parts).toString();
}

function sample(metrics: string, series: string): number | null {
  const line = metrics.split("\n").find((one) => one.startsWith(`${series} `));
  return line === undefined ? null : Number(line.slice(series.length));
}

/** Prefers kvd's version from its metrics, because `/version` reports the etcd version that kvd implements. */
function versionIn(metrics: string, etcdVersion: string): string | null {
  const own = /^kv_build_info\{.*\bversion="([^"]+)"/m.exec(metrics)?.[1];
  if (own !== undefined) return `kvd ${own}`;
  if (/^go_goroutines /m.test(metrics)) return `etcd ${etcdVersion}`;
  return metrics === "" ? null : "kvd";
}
