// The routes for operators: backups, state comparison, leader transfer and learners. As for membership changes
// in /v2, the caller must be root while authentication is enabled. Listing the members needs no credentials.

import type { NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import { audit } from "../../auth/access/audit-record.ts";
import { quorumFaultIn } from "../../cluster/quorum-fault.ts";
import { describeMember } from "../../cluster/reconfig-check.ts";
import { UrlError } from "../../cluster/urls.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import type { Maintenance } from "../../api/maintenance-api.ts";
import { MemberError, type Member, type MemberServer } from "../../api/server-api.ts";
import { clusterIdHeader } from "../encoding/responses.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { enabledFlag, invalidField, jsonBody, staleFlag } from "../routing/params.ts";
import { route, type Route } from "../routing/route.ts";

const backupQuery = z.strictObject({
  stale: staleFlag,
  record: enabledFlag.describe("Record the time of a complete download. Default: true."),
});
const memberId = z
  .string()
  .regex(/^[0-9a-f]{1,16}$/, "expected a member ID")
  .transform(parseNodeId);
const leaderBody = z.strictObject({ id: memberId.optional() });
const promotionBody = z.strictObject({ id: memberId });
const learnerBody = z.strictObject({
  peerURLs: z.array(z.string()).min(1),
  autoPromote: z.boolean().default(true),
});

/** Creates the maintenance routes. */
export function maintenanceRoutes(): Route<MemberServer>[] {
  return [
    route({
      method: "GET",
      path: "/kv/backup",
      id: "getBackup",
      summary: "Download a backup; requires root",
      feature: "backup",
      access: "root",
      audit: "exported",
      query: backupQuery,
      responses: () => ({
        200: [
          "application/x-ndjson",
          "A header line, the snapshot, and a line with their SHA-256. From level 3 on, it is application/octet-stream.",
        ],
      }),
      handle: (call, { query }, server) => sendBackup(call, query, server),
    }),
    route({
      method: "POST",
      path: "/kv/backup/record",
      id: "recordBackup",
      summary: "Record the current time as that of the last backup; requires root",
      feature: "backup",
      access: "root",
      audit: "changed",
      responses: () => ({ 200: z.object({}) }),
      handle: (call, _, { maintenance }) => maintenance.recordBackup().then(() => call.json({})),
    }),
    route({
      method: "POST",
      path: "/kv/verify",
      id: "verifyState",
      summary: "Compare the members' state hashes; requires root",
      feature: "verify",
      access: "root",
      audit: null,
      responses: () => ({
        200: z.object({
          raftIndex: z.int(),
          equal: z.boolean(),
          members: z
            .record(z.string(), z.string().nullable())
            .describe("Hashes by member ID; null if unknown."),
        }),
      }),
      handle: async (call, _, { maintenance }) => call.json(await maintenance.verifyState()),
    }),
    route({
      method: "POST",
      path: "/kv/leader",
      id: "transferLeadership",
      summary: "Transfer leadership; send it to the leader as root",
      feature: "leader",
      access: "root",
      audit: "changed",
      body: jsonBody(leaderBody),
      responses: () => ({ 200: z.object({ leader: z.string(), term: z.int() }) }),
      handle: (call, { body }, server) => transferLeadership(call, body.id ?? null, server),
    }),
    route({
      method: "GET",
      path: "/kv/members",
      id: "listMembers",
      summary: "List the members",
      feature: "members",
      access: "public",
      audit: null,
      responses: (schemas) => ({
        200: z.object({ members: z.array(schemas.Member), recoveryEpoch: z.int() }),
      }),
      handle: (call, _, server) => listMembers(call, server),
    }),
    route({
      method: "POST",
      path: "/kv/members",
      id: "addLearner",
      summary: "Add a learner; requires root and feature level 3 or higher",
      feature: "members",
      access: "root",
      audit: "changed",
      body: jsonBody(learnerBody),
      responses: (schemas) => ({ 201: schemas.Member }),
      handle: (call, { body }, server) => addLearner(call, body, server),
    }),
    route({
      method: "POST",
      path: "/kv/members/promote",
      id: "promoteLearner",
      summary: "Make a learner that has caught up a voter; requires root and feature level 3 or higher",
      feature: "members",
      access: "root",
      audit: "changed",
      body: jsonBody(promotionBody),
      responses: () => ({ 200: z.object({}) }),
      handle: (call, { body }, { maintenance }) => promoteLearner(call, body.id, maintenance),
    }),
  ];
}

async function sendBackup(
  call: RouteCall,
  { stale, record }: z.infer<typeof backupQuery>,
  server: MemberServer,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  // A stale backup may hold data of any age, so it must not silence the stale-backup alert.
  const body = server.maintenance.openBackup({ record: record && !stale });
  const headers = [
    ["Content-Type", body.mediaType],
    ["Content-Disposition", `attachment; filename="${body.fileName}"`],
    ["Cache-Control", "no-store"],
    clusterIdHeader(server.clusterId),
  ] as const;
  return { status: 200, headers, body };
}

async function transferLeadership(
  call: RouteCall,
  id: NodeId | null,
  server: MemberServer,
): Promise<HttpResponse> {
  const leader = await server.maintenance.transferLeadership(id);
  audit(call.request, { details: { leader } });
  return call.json({ leader, term: server.raftStatus().term });
}

async function listMembers(call: RouteCall, server: MemberServer): Promise<HttpResponse> {
  const [statuses, faults] = await Promise.all([server.memberStatuses(), server.quorumFaults()]);
  // Only the leader knows how far each member has replicated.
  const leader = statuses.get(server.leader)?.status ?? null;
  const lagOf = (id: NodeId): number | null => {
    if (!leader?.followers) return null;
    const lag = id === server.leader ? 0 : (leader.followers[id]?.behind ?? null);
    // A leader counts its whole log as lag until the member first responds to it.
    return lag === leader.commit && statuses.get(id)?.isReachable !== true ? null : lag;
  };
  const members = server.members().map((member) => {
    const probe = statuses.get(member.id);
    const status = member.id === server.id ? server : probe?.status;
    const disk = member.id === server.id ? server.diskStatus : probe?.status?.disk;
    return {
      ...memberFields(member, server.maintenance),
      behind: lagOf(member.id),
      reachable: member.id === server.id || probe?.isReachable === true,
      quorumFault: quorumFaultIn(faults, member.id),
      saved: disk === undefined ? null : { term: disk.savedTerm, index: disk.savedIndex },
      version: status?.programVersion ?? null,
      featureLevel: status?.featureLevel ?? null,
      historyStart: status?.historyStart ?? null,
      ...(status?.capacity ?? { memory: null, leaseRatio: null, quotaRatio: null }),
    };
  });
  return call.json({ members, recoveryEpoch: server.recoveryEpoch });
}

async function addLearner(
  call: RouteCall,
  { peerURLs, autoPromote }: z.infer<typeof learnerBody>,
  server: MemberServer,
): Promise<HttpResponse> {
  const { maintenance } = server;
  try {
    const member = await maintenance.addLearner(peerURLs, { autoPromote });
    audit(call.request, { details: { id: member.id, peerURLs: member.peerUrls } });
    return call.json({ ...memberFields(member, maintenance), behind: null }, 201);
  } catch (error) {
    if (error instanceof UrlError) throw invalidField(`peerURLs: ${error.message}`);
    if (!(error instanceof MemberError)) throw error;
    if (error.code !== "E_BAD_CONTEXT") throw asApiError(error);
    const pending = server.members().find(({ id }) => maintenance.learner(id)?.autoPromote);
    const hint =
      pending === undefined ? "" : `: ${describeMember(pending)} awaits promotion; start it or remove it`;
    throw new KvError(KvErrorCode.LimitExceeded, error.message + hint);
  }
}

async function promoteLearner(call: RouteCall, id: NodeId, maintenance: Maintenance): Promise<HttpResponse> {
  audit(call.request, { details: { id } });
  try {
    await maintenance.promoteLearner(id);
  } catch (error) {
    throw error instanceof MemberError ? asApiError(error) : error;
  }
  return call.json({});
}

function memberFields({ id, name, peerUrls, clientUrls }: Member, maintenance: Maintenance): object {
  const learner = maintenance.learner(id);
  return { id, name, peerURLs: peerUrls, clientURLs: clientUrls, isLearner: learner !== null, ...learner };
}

function asApiError({ code, message }: MemberError): EtcdError {
  if (code === "E_TIMEOUT" || code === "E_STOPPED") return new EtcdError(ErrorCode.RaftInternal, message, 0);
  return invalidField(message);
}
