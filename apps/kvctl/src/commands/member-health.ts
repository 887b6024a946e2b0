// How each member is, asked through its own client URLs all at once, and that as a table. What
// `cluster-health` prints with --watch and as a table.

import { ClientError, EtcdError } from "@kv/client";
import type { Client, Member, ServerOptions } from "@kv/client";
import { onOneLine } from "./one-line.ts";
import { formatTable } from "./table.ts";

/** For endpoints that may be of machines long gone: the time of the command is for the member. */
const OTHERS_MS = 1_000;

/** One member at one moment. */
export interface MemberHealth {
  readonly member: Member;
  readonly state: "healthy" | "unhealthy" | "unreachable" | "other cluster";
  /** It leads, and writes work. */
  readonly isLeader: boolean;
  /** Of the last entry it has applied; null when it does not say. */
  readonly raftTerm: number | null;
  readonly raftIndex: number | null;
  /** From asking for its health to the answer; null without one. */
  readonly latencyMs: number | null;
}

/** The members. One that says it is alone may have lost its directory: another endpoint knows better if it counts that one, too. */
export async function allMembers(
  client: Client,
  signal: AbortSignal | undefined,
): Promise<readonly Member[]> {
  const listed = await client.members.list({ signal });
  const [lone, ...others] = listed;
  if (lone === undefined || others.length > 0) return listed;
  const endpoints = client.endpoints.filter((endpoint) => !lone.clientURLs.includes(endpoint));
  const lists = await Promise.all(
    endpoints.map((endpoint) =>
      client.members.list({ endpoint, signal, timeoutMs: OTHERS_MS }).catch(nullIfUnanswered),
    ),
  );
  const isLone = ({ peerURLs }: Member): boolean => peerURLs.some((url) => lone.peerURLs.includes(url));
  return lists.find((list) => list !== null && list.length > 1 && list.some(isLone)) ?? listed;
}

/** Asks all members; in their order. Failures are states, not exceptions. `now`: monotonic milliseconds. */
export function askMembers(
  client: Client,
  members: readonly Member[],
  options: { readonly signal: AbortSignal | undefined; readonly now: () => number },
): Promise<readonly MemberHealth[]> {
  return Promise.all(members.map((member) => askMember(client, member, members, options)));
}

async function askMember(
  client: Client,
  member: Member,
  members: readonly Member[],
  { signal, now }: { readonly signal: AbortSignal | undefined; readonly now: () => number },
): Promise<MemberHealth> {
  for (const endpoint of member.clientURLs) {
    const startMs = now();
    const isHealthy = await client.health({ endpoint, signal }).catch(nullIfUnanswered);
    if (isHealthy === null) continue;
    const latencyMs = now() - startMs;
    const isApart = isHealthy && (await isOfOtherCluster(client, member, members, { endpoint, signal }));
    const [self, raft] = await Promise.all([
      client.stats.self({ endpoint, signal }).catch(nullIfUnanswered),
      client.stats.raft({ endpoint, signal }).catch(nullIfUnanswered),
    ]);
    return {
      member,
      state: isApart ? "other cluster" : isHealthy ? "healthy" : "unhealthy",
      // Its statistics call it the leader until another one writes to it, also when it has lost the majority.
      isLeader: isHealthy && !isApart && self?.state === "StateLeader",
      raftTerm: raft?.raftTerm ?? null,
      raftIndex: raft?.raftIndex ?? null,
      latencyMs,
    };
  }
  return { member, state: "unreachable", isLeader: false, raftTerm: null, raftIndex: null, latencyMs: null };
}

/**
 * Whether what answers for a member knows none of the other `members`, as one that has lost its directory and has begun a
 * cluster of its own. It calls itself healthy.
 */
export async function isOfOtherCluster(
  client: Client,
  member: Member,
  members: readonly Member[],
  server: ServerOptions,
): Promise<boolean> {
  const others = members.filter(({ id, clientURLs }) => id !== member.id && clientURLs.length > 0);
  if (others.length === 0) return false;
  const own = await client.members.list(server).catch(nullIfUnanswered);
  return own !== null && !own.some(({ id }) => others.some((other) => other.id === id));
}

/** A server that does not answer, or not as it should: that is what is being looked for. */
function nullIfUnanswered(error: unknown): null {
  if (error instanceof ClientError || error instanceof EtcdError) return null;
  throw error;
}

/** One line for all: what operators look at first. */
export function summarize(healths: readonly MemberHealth[]): string {
  const healthyCount = healths.filter(({ state }) => state === "healthy").length;
  const leader = healths.find(({ isLeader }) => isLeader);
  return (
    `${healthyCount} of ${healths.length} members healthy, ` +
    (leader === undefined ? "no leader" : `leader ${nameOf(leader.member)}`)
  );
}

/** The table, a line each, headings first. */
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

/** A member that has not started has no name yet. */
function nameOf({ name, id }: Member): string {
  return name === "" ? id : onOneLine(name);
}
