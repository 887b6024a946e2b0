// The two routes that a starting member calls on running members, next to the transport's /raft routes:
//
//   GET  /replica/status   the cluster's identity and members
//   POST /replica/join     adds the caller as a learner

import * as http from "node:http";
import * as https from "node:https";
import { json } from "node:stream/consumers";
import { NONE, RaftError, type MemoryStorage, type NodeId } from "@kv/raft";
import type { MemberRecord, ReplicaDriver } from "@kv/raft/replica";
import { readMembership } from "@kv/raft/internal";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import { z } from "zod";
import { MEMBER, NODE_ID, type Identity } from "./identity.ts";
import { PEER_URL, type ReplicaTls } from "./options.ts";

const STATUS_PATH = "/replica/status";
const JOIN_PATH = "/replica/join";
const MAX_BODY_BYTES = 4_096;

/** A peer that takes longer to return its status counts as unreachable. */
export const STATUS_TIMEOUT_MS = 2_000;

/** A running member's view of its cluster. */
export interface PeerStatus {
  readonly cluster: string;
  readonly clusterId: NodeId;
  /** The responding member's name. */
  readonly id: string;
  /** The names of the current members that have run before. */
  readonly started: readonly string[];
  /** Whether the raft ID in the query has been removed. */
  readonly isRemoved: boolean;
  /** Empty if the peer runs an older version. */
  readonly members: readonly MemberRecord[];
  /** See `StoredMembership.firstNonce`. Also null if the query has no raft ID. */
  readonly firstNonce: number | null;
  /** Whether the peer is in contact with a quorum. False for an older version. */
  readonly isServing: boolean;
}

/** A request to join. */
export interface JoinRequest {
  readonly clusterId: NodeId;
  readonly member: MemberRecord;
  /** The newest format of entries and snapshots that the caller supports. */
  readonly format: number;
}

/** The response to a `JoinRequest`. `retry` means that the peer could not reach a quorum. */
export interface JoinResponse {
  readonly outcome: "added" | "rejected" | "retry";
  readonly reason: string;
}

const STATUS = z.object({
  cluster: z.string(),
  clusterId: NODE_ID,
  id: z.string(),
  started: z.array(z.string()),
  isRemoved: z.boolean(),
  members: z.array(MEMBER).default([]),
  firstNonce: z.number().nullable().default(null),
  isServing: z.boolean().default(false),
});
const JOIN_REQUEST = z.object({ clusterId: NODE_ID, member: MEMBER, format: z.int().default(1) });
const JOIN_RESPONSE = z.object({ outcome: z.enum(["added", "rejected", "retry"]), reason: z.string() });

export interface PeerHandlerDeps {
  readonly identity: Identity;
  readonly replica: ReplicaDriver<never, unknown>;
  readonly memory: MemoryStorage;
  readonly raftHandler: HttpHandler;
  /** Called with the URL of each member that joins or opens a stream. */
  readonly announce: (nodeId: NodeId, url: string) => void;
}

/** Returns a handler for the two routes that passes other requests to `raftHandler`. */
export function peerHandler({
  identity,
  replica,
  memory,
  raftHandler,
  announce,
}: PeerHandlerDeps): HttpHandler {
  const { cluster, clusterId, id } = identity;
  const status = async (request: HttpRequest): Promise<PeerStatus> => {
    const caller = NODE_ID.safeParse(new URLSearchParams(request.query).get("nodeId")).data;
    // The only record of the caller's earlier run may be an entry that has not been applied yet.
    const stored = caller === undefined ? null : await readMembership(memory);
    const { members } = stored ?? replica;
    const started = members
      .filter(({ nodeId }) => stored?.started.has(nodeId) ?? replica.hasStarted(nodeId))
      .map((member) => member.id);
    const isRemoved =
      caller !== undefined && (replica.isRemoved(caller) || stored?.removed.has(caller) === true);
    return {
      cluster,
      clusterId,
      id,
      started,
      isRemoved,
      members,
      firstNonce: stored?.firstNonce ?? null,
      isServing: isServing(replica),
    };
  };
  const join = async (request: HttpRequest): Promise<JoinResponse> => {
    const body = await readJoinRequest(request);
    if (body === null) return { outcome: "rejected", reason: "the request is malformed" };
    if (body.clusterId !== clusterId) return { outcome: "rejected", reason: "it belongs to another cluster" };
    try {
      await replica.read();
      const { format } = await readMembership(memory);
      if (body.format < format)
        return {
          outcome: "rejected",
          reason: `the cluster uses format ${format}, which needs a newer @kv/replica`,
        };
      await replica.addMember(body.member);
      if (replica.hasStarted(body.member.nodeId))
        return {
          outcome: "rejected",
          reason: "this member has lost its WAL: remove it and empty its directory",
        };
      announce(body.member.nodeId, body.member.address);
      return { outcome: "added", reason: "" };
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      return { outcome: error.code === "E_CONF_CHANGE" ? "rejected" : "retry", reason: error.message };
    }
  };
  return (request) => {
    const { method, path } = request;
    // Only browsers send Origin, and a form on any website could post a join request.
    if (request.header("origin") !== undefined) return { status: 403, headers: [], body: null };
    if (path === STATUS_PATH && method === "GET") return status(request).then(jsonResponse);
    if (path === JOIN_PATH && method === "POST") return join(request).then(jsonResponse);
    if (path.startsWith("/raft/stream/") && request.header("x-etcd-cluster-id") === clusterId) {
      const from = NODE_ID.safeParse(request.header("x-server-from")).data;
      const url = PEER_URL.safeParse(request.header("x-peerurls")).data;
      if (from !== undefined && url !== undefined) announce(from, url);
    }
    return raftHandler(request);
  };
}

/** A voter without a quorum loses its leader after an election timeout. A learner does not. */
export function isServing({ node }: ReplicaDriver<never, unknown>): boolean {
  return node.leader !== NONE && node.appliedConfState.voters.includes(node.id);
}

/** How to reach a peer. */
export interface CallOptions {
  readonly tls: ReplicaTls | null;
  readonly timeoutMs: number;
}

/** Queries a member. Rejects if it is unreachable or is not a replica. */
export async function fetchStatus(url: string, caller: NodeId, options: CallOptions): Promise<PeerStatus> {
  return STATUS.parse(await call(`${url}${STATUS_PATH}?nodeId=${caller}`, null, options));
}

/** Requests that a member add the caller. Rejects if it is unreachable or is not a replica. */
export async function requestJoin(
  url: string,
  request: JoinRequest,
  options: CallOptions,
): Promise<JoinResponse> {
  return JOIN_RESPONSE.parse(await call(`${url}${JOIN_PATH}`, JSON.stringify(request), options));
}

function call(url: string, body: string | null, { tls, timeoutMs }: CallOptions): Promise<unknown> {
  const options = {
    method: body === null ? "GET" : "POST",
    headers: body === null ? {} : { "content-type": "application/json" },
    agent: false,
    signal: AbortSignal.timeout(Math.ceil(timeoutMs)),
  };
  return new Promise((resolve, reject) => {
    const request =
      tls === null
        ? http.request(url, options)
        : https.request(url, { ...options, ...tls, checkServerIdentity });
    request.on("error", reject);
    request.on("response", (response) => {
      if (response.statusCode === 200) resolve(json(response));
      else request.destroy(new Error(`it is not a replica (HTTP status ${response.statusCode})`));
    });
    request.end(body ?? undefined);
  });
}

async function readJoinRequest(request: HttpRequest): Promise<JoinRequest | null> {
  try {
    const text = new TextDecoder().decode(await request.body(MAX_BODY_BYTES));
    return JOIN_REQUEST.safeParse(JSON.parse(text)).data ?? null;
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof HttpBodyError) return null;
    throw error;
  }
}

function jsonResponse(body: PeerStatus | JoinResponse): HttpResponse {
  return { status: 200, headers: [["Content-Type", "application/json"]], body: JSON.stringify(body) };
}
