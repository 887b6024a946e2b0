// The status that a member reports at `GET /kv/status` on its peer port.

import { residentMemoryBytes } from "@kv/http/internal/runtime";
import { NONE, Role } from "@kv/raft";
import { z } from "zod";
import type { BaseServer, FollowerStats, MemberServer } from "../api/server-api.ts";
import { parseJsonObject } from "./member.ts";
import type { MemberStatus } from "../api/status-api.ts";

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
  isTakenOver: z.boolean().exactOptional(),
  learners: z.array(z.string()).exactOptional(),
  version: z.string(),
  programVersion: z.string().optional(),
  featureLevel: count.optional(),
  capacity: z
    .object({
      memory: z
        .object({
          usedBytes: count,
          budgetBytes: count,
          full: z.boolean(),
          limitedBy: z.array(z.string()).exactOptional(),
        })
        .nullable(),
      leaseRatio: count,
      quotaRatio: count,
    })
    .optional()
    .catch(undefined),
  historyStart: z
    .object({ changeLogMs: count.nullable(), filesMs: count.nullable() })
    .optional()
    .catch(undefined),
  disk: z.object({ savedIndex: count, savedTerm: count, waitMs: count, isThrottled: z.boolean() }).optional(),
  leadingMs: count.nullable(),
  followers: z.record(z.string(), z.object({ behind: count, latencyMs: count.nullable() })).nullable(),
});

/** Returns null for an unknown format, which a later release may send. */
export function parseMemberStatus(text: string): MemberStatus | null {
  return statusSchema.safeParse(parseJsonObject(text)).data ?? null;
}

/** The part of a server that its status is built from. */
export type StatusSource = Pick<
  BaseServer,
  "id" | "leader" | "etcdIndex" | "version" | "raftStatus" | "selfStats" | "leaderStats"
>;

/** The part that only a member has. */
type MemberDetails = Pick<
  MemberServer,
  "programVersion" | "featureLevel" | "capacity" | "historyStart" | "diskStatus"
>;

/** Returns the current status of a member or a gateway. */
export function memberStatus(
  server: StatusSource | (StatusSource & MemberDetails),
  nowMs: number,
): MemberStatus {
  const { term, role, commit } = server.raftStatus();
  const { startTimeMs, electedAtMs = startTimeMs } = server.selfStats();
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
    ...("diskStatus" in server && {
      programVersion: server.programVersion,
      featureLevel: server.featureLevel,
      capacity: server.capacity,
      historyStart: server.historyStart,
      disk: server.diskStatus,
    }),
    leadingMs: isLeader ? Math.max(0, nowMs - electedAtMs) : null,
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
