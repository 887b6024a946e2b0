// Probes all members concurrently and formats the results for `cluster-health`.

import type { Client, Member, ServerOptions } from "@kv/client";
import { nullOnFailure } from "../errors/format-error.ts";
import { onOneLine } from "../io/escape.ts";
import { formatTable } from "../io/table.ts";

/** The timeout for cross-checking other endpoints. It is short because their hosts may no longer exist. */
const OTHERS_MS = 1_000;

/** The result of probing one member. */
export interface MemberHealth {
  readonly member: Member;
  readonly state: "healthy" | "unhealthy" | "unreachable" | "other cluster";
  /** Whether the member is the leader and is healthy. */
  readonly isLeader: boolean;
  /** The term and index of the last applied entry, or null if the member does not report them. */
  readonly raftTerm: number | null;
  readonly raftIndex: number | null;
  /** The latency of the health request, or null if there was no response. */
  readonly latencyMs: number | null;
}

/**
 * Lists the members. A member that claims to be alone may have lost its data directory, so a longer list from
 * another endpoint is preferred if it includes that member.
 */
export async function allMembers(
  client: Client,
  signal: AbortSignal | undefined,
): Promise<readonly Member[]> {
  const listed = await client.members.list({ signal });
  const [sole, ...others] = listed;
  if (sole === undefined || others.length > 0) return listed;
  const endpoints = client.endpoints.filter((endpoint) => !sole.clientURLs.includes(endpoint));
  const lists = await Promise.all(
    endpoints.map((endpoint) =>
      client.members.list({ endpoint, signal, timeoutMs: OTHERS_MS }).catch(nullOnFailure),
    ),
  );
  const isSole = ({ peerURLs }: Member): boolean => peerURLs.some((url) => sole.peerURLs.includes(url));
  return lists.find((list) => list !== null && list.length > 1 && list.some(isSole)) ?? listed;
}

/** Probes the members and returns the results in order. Failures become states. */
export function probeMembers(
  client: Client,
  members: readonly Member[],
  signal?: AbortSignal,
): Promise<readonly MemberHealth[]> {
  return Promise.all(
    members.map(async (member) => (await probeMember(client, member, members, signal)).health),
  );
}

/** Probes one of `members`. `endpoint` is the client URL that has responded, if any. */
export async function probeMember(
  client: Client,
  member: Member,
  members: readonly Member[],
  signal: AbortSignal | undefined,
): Promise<{ readonly health: MemberHealth; readonly endpoint: string | null }> {
  for (const endpoint of member.clientURLs) {
    const startMs = performance.now();
    const isHealthy = await client.health({ endpoint, signal }).catch(nullOnFailure);
    if (isHealthy === null) continue;
    const latencyMs = performance.now() - startMs;
    const isApart = isHealthy && (await isInOtherCluster(client, member, members, { endpoint, signal }));
    const [self, raft] = await Promise.all([
      client.stats.self({ endpoint, signal }).catch(nullOnFailure),
      client.stats.raft({ endpoint, signal }).catch(nullOnFailure),
    ]);
    const health: MemberHealth = {
      member,
      state: isApart ? "other cluster" : isHealthy ? "healthy" : "unhealthy",
      // A leader that lost quorum reports StateLeader until it hears from a new leader.
      isLeader: isHealthy && !isApart && self?.state === "StateLeader",
      raftTerm: raft?.raftTerm ?? null,
      raftIndex: raft?.raftIndex ?? null,
      latencyMs,
    };
    return { health, endpoint };
  }
  const unknown = { isLeader: false, raftTerm: null, raftIndex: null, latencyMs: null };
  return { health: { member, state: "unreachable", ...unknown }, endpoint: null };
}

/**
 * Reports whether the server at a member's URL knows none of the other `members`. This happens if the member
 * lost its data directory and bootstrapped a new cluster, which passes the health check.
 */
export async function isInOtherCluster(
  client: Client,
  member: Member,
  members: readonly Member[],
  server: ServerOptions,
): Promise<boolean> {
  const others = members.filter(({ id, clientURLs }) => id !== member.id && clientURLs.length > 0);
  if (others.length === 0) return false;
  const own = await client.members.list(server).catch(nullOnFailure);
  return own !== null && !own.some(({ id }) => others.some((other) => other.id === id));
}

/** Returns a one-line summary with the number of healthy members and the leader. */
export function summarize(healths: readonly MemberHealth[]): string {
  const healthyCount = healths.filter(({ state }) => state === "healthy").length;
  const leader = healths.find(({ isLeader }) => isLeader);
  return (
    `${healthyCount} of ${healths.length} members healthy, ` +
    (leader === undefined ? "no leader" : `leader ${nameOf(leader.member)}`)
  );
}

/** Returns the lines of the health table, starting with the headings. */
export function healthTable(healths: readonly MemberHealth[]): readonly string[] {
  const rows = healths.map(({ member, state, isLeader, raftTerm, raftIndex, latencyMs }) => [
    member.id,
    member.name,
    state,
    isLeader ? "yes" : "no",
    String(raftTerm ?? "-"),
    String(raftIndex ?? "-"),
    latencyMs === null ? "-" : `${latencyMs.toFixed(1)} ms`,
    member.clientURLs.join(","),
  ]);
  const headings = ["ID", "NAME", "HEALTH", "LEADER", "TERM", "RAFT INDEX", "LATENCY", "CLIENT URLS"];
  return formatTable(headings, rows).trimEnd().split("\n");
}

/** Returns the member's name, or its ID if it has not started yet. */
function nameOf({ name, id }: Member): string {
  return name === "" ? id : onOneLine(name);
}
