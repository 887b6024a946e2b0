// The routes for operators: backups, state comparison, leader transfer and learners. As for membership changes
// in /v2, the caller must be root while authentication is enabled. Listing the members needs no credentials.

import type { NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import { describeMember } from "../../cluster/reconfig-check.ts";
import { UrlError } from "../../cluster/urls.ts";
import { KvError, KvErrorCode } from "../../kv-error.ts";
import type { Maintenance } from "../../maintenance/maintenance.ts";
import { MemberError, type Member } from "../../server-api.ts";
import { logChange } from "../audit-log.ts";
import { clusterIdHeader } from "../responses.ts";
import type { KvCall } from "./call.ts";
import { flag, invalidField, NO_PARAMETERS } from "./params.ts";
import type { KvDeps, Route } from "./route.ts";

const NO_FIELDS = z.strictObject({});
const backupQuery = z.strictObject({ stale: flag, record: z.enum(["true", "false"]).default("true") });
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

type Handler = (call: KvCall, maintenance: Maintenance, deps: KvDeps) => Promise<HttpResponse>;

/** Creates the maintenance routes. */
export function maintenanceRoutes(deps: KvDeps): Route[] {
  const { maintenance } = deps.server;
  const promote = maintenance?.promoteLearner?.bind(maintenance);
  const route = (method: Route["method"], path: string, feature: string, handle: Handler): Route => ({
    method,
    path,
    feature,
    handle: maintenance === undefined ? null : (call) => handle(call, maintenance, deps),
  });
  return [
    route("GET", "/kv/backup", "backup", sendBackup),
    route("POST", "/kv/backup/record", "backup", recordBackup),
    route("POST", "/kv/verify", "verify", verify),
    route("POST", "/kv/leader", "leader", transferLeadership),
    route("GET", "/kv/members", "members", listMembers),
    route("POST", "/kv/members", "members", addLearner),
    {
      method: "POST",
      path: "/kv/members/promote",
      feature: "members",
      handle: promote === undefined ? null : (call) => promoteLearner(call, promote, deps),
    },
  ];
}

async function sendBackup(call: KvCall, maintenance: Maintenance, { server }: KvDeps): Promise<HttpResponse> {
  const { stale, record } = call.query(backupQuery);
  await call.prepareRead(stale, (caller) => caller.requireRoot());
  // A stale backup may hold data of any age, so it must not silence the stale-backup alert.
  const body = maintenance.openBackup({ record: record === "true" && !stale });
  const headers = [
    ["Content-Type", "application/x-ndjson"],
    ["Content-Disposition", `attachment; filename="${body.fileName}"`],
    ["Cache-Control", "no-store"],
    clusterIdHeader(server.clusterId),
  ] as const;
  return { status: 200, headers, body };
}

async function recordBackup(call: KvCall, maintenance: Maintenance): Promise<HttpResponse> {
  await rootBody(call, NO_FIELDS);
  await maintenance.recordBackup();
  return call.json({});
}

async function verify(call: KvCall, maintenance: Maintenance): Promise<HttpResponse> {
  await rootBody(call, NO_FIELDS);
  return call.json(await maintenance.verifyState());
}

async function transferLeadership(
  call: KvCall,
  maintenance: Maintenance,
  deps: KvDeps,
): Promise<HttpResponse> {
  const { id } = await rootBody(call, leaderBody);
  const leader = await maintenance.transferLeadership(id ?? null);
  logChange(call.request, deps.logger);
  return call.json({ leader, term: deps.server.raftStatus().term });
}

async function listMembers(
  call: KvCall,
  maintenance: Maintenance,
  { server }: KvDeps,
): Promise<HttpResponse> {
  call.query(NO_PARAMETERS);
  const statuses = await server.memberStatuses?.();
  // Only the leader knows how far each member has replicated.
  const followers = statuses?.get(server.leader)?.status?.followers ?? null;
  const members = server.members().map((member) => ({
    ...memberFields(member, maintenance),
    behind: followers !== null && member.id === server.leader ? 0 : (followers?.[member.id]?.behind ?? null),
  }));
  return call.json({ members });
}

async function addLearner(
  call: KvCall,
  maintenance: Maintenance,
  { server, logger }: KvDeps,
): Promise<HttpResponse> {
  const { peerURLs, autoPromote } = await rootBody(call, learnerBody);
  try {
    const member = await maintenance.addLearner(peerURLs, { autoPromote });
    logChange(call.request, logger);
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

async function promoteLearner(
  call: KvCall,
  promote: (id: NodeId) => Promise<void>,
  { logger }: KvDeps,
): Promise<HttpResponse> {
  const { id } = await rootBody(call, promotionBody);
  try {
    await promote(id);
  } catch (error) {
    throw error instanceof MemberError ? asApiError(error) : error;
  }
  logChange(call.request, logger);
  return call.json({});
}

/** Checks that the caller is root, and then reads the body of a route that has no query parameters. */
async function rootBody<T>(call: KvCall, schema: z.ZodType<T>): Promise<T> {
  call.query(NO_PARAMETERS);
  (await call.caller()).requireRoot();
  return call.body(schema);
}

function memberFields({ id, name, peerUrls, clientUrls }: Member, maintenance: Maintenance): object {
  const learner = maintenance.learner(id);
  return { id, name, peerURLs: peerUrls, clientURLs: clientUrls, isLearner: learner !== null, ...learner };
}

function asApiError({ code, message }: MemberError): EtcdError {
  if (code === "E_TIMEOUT" || code === "E_STOPPED") return new EtcdError(ErrorCode.RaftInternal, message, 0);
  return invalidField(message);
}
