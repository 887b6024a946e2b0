// The status that a member reports at `GET /kv/status` on its peer port.

import { NONE, Role } from "@kv/raft";
import { z } from "zod";
import { residentMemoryBytes } from "../resident-memory.ts";
import type { FollowerStats, Server } from "../server-api.ts";
import { parseJsonObject } from "./member.ts";

/** A member's self-reported status. Durations are in milliseconds. */
export interface MemberStatus {
  readonly id: string;
  readonly role: "leader" | "follower" | "candidate";
  readonly term: number;
  /** The leader's member ID, or null if there is none. */
  readonly leader: string | null;
  readonly commit: number;
  readonly etcdIndex: number;
  readonly uptimeMs: number;
  readonly memoryBytes: number;
  /** The memory budget that peers must respect. Reported only on the peer port, and not by older releases. */
  readonly memoryBudgetBytes?: number;
  readonly version: string;
  /** kvd's own version. Older releases do not report it. */
  readonly programVersion?: string | undefined;
  /** Time since it became the leader; null on other members. */
  readonly leadingMs: number | null;
  /** Replication status by member ID; null unless this member is the leader. */
  readonly followers: Readonly<Record<string, FollowerStatus>> | null;
}

/** A follower's replication status, as the leader sees it. */
export interface FollowerStatus {
  /** Lag: the number of committed entries that the follower has not acknowledged. */
  readonly behind: number;
  /** Round-trip time of the leader's last probe; null before the first response. */
  readonly latencyMs: number | null;
}

const count = z.number().nonnegative();

const statusSchema: z.ZodType<MemberStatus> = z.object({
  id: z.string(),
  role: z.enum(["leader", "follower", "candidate"]),
  term: count,
  leader: z.string().nullable(),
  commit: count,
  etcdIndex: count,
  uptimeMs: count,
  memoryBytes: count,
  memoryBudgetBytes: count.exactOptional(),
  version: z.string(),
  programVersion: z.string().optional(),
  leadingMs: count.nullable(),
  followers: z.record(z.string(), z.object({ behind: count, latencyMs: count.nullable() })).nullable(),
});

/** Returns null for an unknown format, which a later release may send. */
export function parseMemberStatus(text: string): MemberStatus | null {
  return statusSchema.safeParse(parseJsonObject(text)).data ?? null;
}

/** The part of a server that its status is built from. */
export type StatusSource = Pick<
  Server,
  "id" | "leader" | "etcdIndex" | "version" | "programVersion" | "raftStatus" | "selfStats" | "leaderStats"
>;

/** Returns this member's current status. */
export function memberStatus(server: StatusSource, nowMs: number): MemberStatus {
  const { term, role, commit } = server.raftStatus();
  const { startTimeMs, leaderStartTimeMs } = server.selfStats();
  const isLeader = role === Role.Leader;
  return {
    id: server.id,
    role: isLeader ? "leader" : role === Role.Follower ? "follower" : "candidate",
    term,
    leader: server.leader === NONE ? null : server.leader,
    commit,
    etcdIndex: server.etcdIndex,
    uptimeMs: Math.max(0, nowMs - startTimeMs),
    memoryBytes: residentMemoryBytes(),
    version: server.version,
    programVersion: server.programVersion,
    leadingMs: isLeader ? Math.max(0, nowMs - leaderStartTimeMs) : null,
    followers: isLeader ? followersOf(server) : null,
  };
}

function followersOf(server: StatusSource): MemberStatus["followers"] {
  const { commit, progress } = server.raftStatus();
  const stats = new Map<string, FollowerStats>(server.leaderStats() ?? []);
  return Object.fromEntries(
    Object.entries(progress ?? {})
      .filter(([id]) => id !== server.id)
      .map(([id, { match }]) => [
        id,
        { behind: Math.max(0, commit - match), latencyMs: stats.get(id)?.roundTripMs ?? null },
      ]),
  );
}
