// Handler for the peer port. It serves the member list and version to joining members and passes other
// requests to the transport. Unlike in the client API, IDs are 64-bit JSON numbers.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { bytesToText } from "@kv/store";
import { audit } from "../auth/access/audit-record.ts";
import { isPeerUrl } from "../cluster/urls.ts";
import {
  JOIN_PATH,
  LOGGED_MEMBERS_PATH,
  type JoinResponse,
  type LogDigest,
  type MemberReport,
} from "../cluster/peer-reports.ts";
import { encodeMemberContext } from "../cluster/member.ts";
import type { MemberStatus } from "../api/status-api.ts";
import type { HashReport } from "../maintenance/state-verifier.ts";
import type { Member, Readiness, Server } from "../api/server-api.ts";
import { CLIENTS_PATH } from "../usage/client-rows.ts";
import { withAuditLog, type AuditLogOptions } from "./call/audit-log.ts";
import { clusterIdHeader, JSON_TYPE, messageResponse, methodNotAllowed } from "./encoding/responses.ts";
import { versionHandler } from "./admin/version.ts";
import { withBrowserChecks } from "./middleware/origin-checks.ts";
import { whenReady } from "./middleware/when-ready.ts";

/** Caps the connections that one join request causes. */
const JOINER_URLS_MAX = 16;

/** Serves the members that start without data under `--initial-cluster-state auto`. */
interface JoinService {
  report(): MemberReport;
  join(id: string, peerUrls: readonly string[], request: object): Promise<JoinResponse>;
}

/** Optional features of the peer handler. */
export interface PeerHandlerOptions {
  readonly readiness: Readiness | null;
  /** Returns this member's status for its peers. Also served during startup. */
  readonly status: (() => MemberStatus) | null;
  /** Returns the log digest that followers use to detect divergence. */
  readonly past?: () => LogDigest;
  /** Returns the state hash at a raft index. */
  readonly hash?: (raftIndex: number) => HashReport;
  /** Returns the members as stored, if that differs from what clients see. */
  readonly members?: () => readonly Member[];
  /** Returns the cluster version as stored, which stops older programs from joining above feature level 0. */
  readonly clusterVersion?: () => string | null;
  /** Returns the members according to the whole raft log, or null if they are unknown for now. */
  readonly loggedMembers?: () => readonly Member[] | null;
  /** Returns this member's ID and its heaviest clients. */
  readonly clients?: () => object;
  readonly joins?: JoinService;
  /** Receives the join requests that change the membership or are denied. */
  readonly auditLog?: AuditLogOptions | undefined;
}

/**
 * Creates the peer port handler. All other paths go to `transport`. `/members` and `/version` wait for
 * `readiness`, if given.
 */
export function peerHandler(
  server: Pick<Server, "clusterId" | "version" | "clusterVersion" | "members">,
  transport: HttpHandler,
  {
    readiness,
    status,
    past,
    hash,
    loggedMembers,
    clients,
    joins,
    auditLog,
    clusterVersion = () => server.clusterVersion,
    members = () => server.members(),
  }: PeerHandlerOptions = {
    readiness: null,
    status: null,
  },
): HttpHandler {
  const version = versionHandler({
    get version() {
      return server.version;
    },
    get clusterVersion() {
      return clusterVersion();
    },
  });
  const serve: HttpHandler = (request) => {
    if (request.path === "/version") return version(request);
    if (request.method !== "GET") return methodNotAllowed("GET");
    return {
      status: 200,
      headers: [JSON_TYPE, clusterIdHeader(server.clusterId)],
      body: `[${members().map(peerMemberJson).join(",")}]\n`,
    };
  };
  const serveWhenReady =
    readiness === null ? serve : whenReady(readiness, serve, (_, reason) => messageResponse(503, reason));
  const reports = new Map<string, ((query: string) => unknown) | null | undefined>([
    ["/kv/status", status],
    ["/kv/past", past],
    [CLIENTS_PATH, clients],
    [JOIN_PATH, joins && (() => joins.report())],
    [LOGGED_MEMBERS_PATH, loggedMembers && (() => clusterReport(server.clusterId, loggedMembers()))],
    ["/kv/hash", hash && ((query) => hash(Number(new URLSearchParams(query).get("index"))))],
  ]);
  const join = joins && ((request: HttpRequest) => serveJoin(request, server.clusterId, joins));
  const auditedJoin = join && auditLog ? withAuditLog(join, auditLog) : join;
  const route: HttpHandler = (request) => {
    if (request.path === "/version" || request.path === "/members") return serveWhenReady(request);
    if (request.path === JOIN_PATH && request.method === "POST" && auditedJoin !== undefined)
      return auditedJoin(request);
    const own = reports.get(request.path);
    if (own === null || own === undefined) return transport(request);
    if (request.method !== "GET") return methodNotAllowed("GET");
    const report = own(request.query);
    return report === undefined
      ? messageResponse(503, "member is restoring a snapshot")
      : jsonResponse(report, server.clusterId);
  };
  return withBrowserChecks(route, { origins: [], hosts: [] });
}

function clusterReport(clusterId: string, members: readonly Member[] | null): object | undefined {
  return members === null ? undefined : { clusterId, members };
}

async function serveJoin(request: HttpRequest, clusterId: string, joins: JoinService): Promise<HttpResponse> {
  audit(request, { isRecorded: false }); // a joiner repeats its request while it waits
  // Browsers send this header with every POST, and members never do.
  if (request.header("origin") !== undefined) return messageResponse(403, "browsers cannot add members");
  const query = new URLSearchParams(request.query);
  if (query.get("clusterId") !== clusterId) return messageResponse(412, "cluster ID mismatch");
  const id = query.get("id");
  const peerUrls = (query.get("peerUrls") ?? "").split(",");
  if (id === null || peerUrls.length > JOINER_URLS_MAX || !peerUrls.every(isPeerUrl))
    return messageResponse(400, "id or peerUrls is missing or invalid");
  return jsonResponse(await joins.join(id, peerUrls, request), clusterId);
}

function jsonResponse(value: unknown, clusterId: string): HttpResponse {
  return {
    status: 200,
    headers: [JSON_TYPE, clusterIdHeader(clusterId)],
    body: `${JSON.stringify(value)}\n`,
  };
}

/** Uses the same JSON as the context of a configuration change. */
function peerMemberJson(member: Member): string {
  return bytesToText(encodeMemberContext(member));
}
