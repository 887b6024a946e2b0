// The JSON that members exchange on their peer ports while one of them starts without data.

import type { NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { RemoteCluster } from "@kv/rafthttp/internal";
import { z } from "zod";
import { parseJsonObject } from "./member.ts";
import { isPeerUrl } from "./urls.ts";
import type { Member } from "../api/server-api.ts";

/** GET returns the members according to the whole raft log, without waiting for readiness. */
export const LOGGED_MEMBERS_PATH = "/kv/members";
/** GET returns a {@link JoinReport}. POST asks the leader for a {@link JoinResponse}. */
export const JOIN_PATH = "/kv/join";
/** POST tells a waiting member where its cluster runs. */
export const ANNOUNCE_PATH = "/kv/announce";

/** The report of a member that runs with `auto` and has no data. */
export interface EmptyReport {
  readonly state: "empty";
  /** The ID under which it will bootstrap or join. */
  readonly id: NodeId;
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** In canonical order. */
  readonly initialCluster: string;
  readonly tokenHash: string;
  /** The ID of the cluster that it is ready to bootstrap, or null. */
  readonly proposal: NodeId | null;
  /** The highest feature level that it supports. kv 1.5 omits it, and supports level 3. */
  readonly maxLevel?: number | undefined;
}

/** The report of a member that has data. */
export interface MemberReport extends RemoteCluster {
  readonly state: "member";
  readonly id: NodeId;
  readonly isLeader: boolean;
  readonly isAuto: boolean;
}

export type JoinReport = EmptyReport | MemberReport;

/** The leader's response to a join request. After `id-removed`, the joiner needs a new ID. */
export type JoinResponse =
  | { readonly outcome: "admitted" | "id-removed" }
  | { readonly outcome: "wait"; readonly reason: string };

const id: z.ZodType<NodeId> = z
  .string()
  .regex(/^[1-9a-f][0-9a-f]{0,15}$/)
  .transform((text) => parseNodeId(text));
export { id as nodeIdSchema };
const urls = z.array(z.string());

export const membersSchema: z.ZodType<readonly Member[]> = z.array(
  z.object({ id, name: z.string(), peerUrls: urls, clientUrls: urls }),
);

const cluster = z.object({ clusterId: id, members: membersSchema });

const joinReport = z.union([
  cluster.extend({ state: z.literal("member"), id, isLeader: z.boolean(), isAuto: z.boolean() }),
  z.object({
    state: z.literal("empty"),
    id,
    name: z.string(),
    peerUrls: z.array(z.string().refine(isPeerUrl)).min(1),
    initialCluster: z.string(),
    tokenHash: z.string(),
    proposal: id.nullable(),
    maxLevel: z.int().optional(),
  }),
]);

const joinResponse = z.union([
  z.object({ outcome: z.enum(["admitted", "id-removed"]) }),
  z.object({ outcome: z.literal("wait"), reason: z.string() }),
]);

/** Returns null for a missing response or an unknown format. */
type Parser<T> = (text: string | null) => T | null;

function parser<T>(schema: z.ZodType<T>): Parser<T> {
  return (text) => schema.safeParse(parseJsonObject(text ?? "")).data ?? null;
}

export const parseLoggedMembers: Parser<RemoteCluster> = parser(cluster);
export const parseJoinReport: Parser<JoinReport> = parser(joinReport);
export const parseJoinResponse: Parser<JoinResponse> = parser(joinResponse);

/** Maps a raft index to the entry's term and a hash of its first bytes. */
export type LogDigest = Readonly<Record<string, string>>;
