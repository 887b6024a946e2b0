// Serves /kv/leases. Hot path: `renew`.

import type { HttpResponse } from "@kv/rafthttp/http";
import type { Lease } from "@kv/store";
import { LEASE_LIMITS, RESULT_KEY_BYTES } from "@kv/store/internal";
import { z } from "zod";
import { audit } from "../../auth/access/audit-record.ts";
import { pendingWriteOf } from "../../propose/pending-write.ts";
import { leaseError } from "../../propose/lease-errors.ts";
import type { GatewayServer, MemberServer } from "../../api/server-api.ts";
import type { LeaseService, LeaseStatus } from "../../api/txn-api.ts";
import type { UsageService } from "../../api/usage-api.ts";
import { CHUNK_UNITS } from "../../streams/chunks.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { ResultBody, type ResultText } from "../../streams/result-body.ts";
import type { RouteCall } from "../routing/route-call.ts";
import {
  authorizeGuest,
  authorizeRenewal,
  actingUser,
  grantOwnerOf,
  isShared,
  localLeases,
  mayReadLeased,
  revokeLease,
  usableLease,
} from "../call/lease-access.ts";
import { jsonBody, staleFlag } from "../routing/params.ts";
import { provide, route, type Route } from "../routing/route.ts";
import { leaseChunks } from "./lease-body.ts";
import { requireUser } from "./usage.ts";

/** The number of leases or keys that are serialized in about 2 ms. */
const SLICE_ITEMS = 2_048;

const grantBody = z.strictObject({ ttl: z.int().positive().describe("In seconds, at most 24 hours.") });
const readQuery = z.strictObject({ stale: staleFlag });

const GET_LEASE = {
  method: "GET",
  path: "/kv/leases/:id",
  id: "getLease",
  summary: "Get a lease and its keys",
  access: "caller",
  audit: null,
  query: readQuery,
  responses: () => ({
    200: statusSchema().extend({ keys: z.array(z.string()), keysBase64: z.array(z.string()).optional() }),
  }),
} as const;

/** Returns the routes of a member's leases. */
export function leaseRoutes(reads: LocalReads): Route<MemberServer>[] {
  return [
    route({
      method: "POST",
      path: "/kv/leases/:id/renew",
      id: "renewLease",
      summary: "Renew a lease",
      feature: "lease",
      access: "caller",
      audit: null,
      responses: () => ({ 200: leaseSchema() }),
      handle: (call, _, { leases }) => renew(call, leases),
    }),
    route({
      ...GET_LEASE,
      feature: "lease",
      handle: (call, { query }, server) => show(call, server, reads, query.stale),
    }),
    route({
      method: "DELETE",
      path: "/kv/leases/:id",
      id: "revokeLease",
      summary: "Revoke a lease and delete its keys",
      feature: "lease",
      access: "caller",
      audit: "deleted",
      responses: () => ({ 200: z.object({ id: z.string(), index: z.int() }) }),
      replay: (call, { index }) => call.json({ id: call.param, index }),
      handle: (call, _, server) => revoke(call, server),
    }),
    route({
      method: "GET",
      path: "/kv/leases",
      id: "listLeases",
      summary: "List all leases; requires root",
      feature: "lease",
      access: "root",
      audit: null,
      query: readQuery,
      responses: () => ({
        200: z.object({
          leases: z.array(statusSchema().extend({ keyCount: z.int(), owner: z.string().optional() })),
        }),
      }),
      handle: (call, { query }, server) => list(call, server, reads, query.stale),
    }),
    route({
      method: "POST",
      path: "/kv/leases",
      id: "grantLease",
      summary: "Grant a lease; requires feature level 3 or higher",
      feature: "lease",
      access: "caller",
      audit: null,
      body: jsonBody(grantBody),
      responses: () => ({ 201: leaseSchema() }),
      replay: (call, { lease }) => call.json({ ...lease }, 201),
      handle: (call, { body }, { leases }) => grant(call, leases, body.ttl),
    }),
    route({
      method: "DELETE",
      path: "/kv/leases",
      id: "revokeUserLeases",
      summary: "Revoke all leases of a user and delete their keys; requires root",
      feature: "lease",
      access: "root",
      audit: "deleted",
      query: z.strictObject({ user: z.string("expected one user name").min(1) }),
      responses: () => ({ 200: z.object({ revoked: z.int() }) }),
      handle: (call, { query }, { usage }) => revokeAll(call, usage, query.user),
    }),
  ];
}

/** Returns the same routes for a gateway, which can only describe a lease of etcd's. */
export function gatewayLeaseRoutes(server: GatewayServer, reads: LocalReads): Route[] {
  // The route has no feature, because clients take `lease` to mean that they can grant leases.
  const getLease = route({
    ...GET_LEASE,
    handle: (call, { query }) => showExternal(call, server, reads, query.stale),
  });
  return provide(leaseRoutes(reads), null).map((other) => (other.id === getLease.id ? getLease : other));
}

async function grant(call: RouteCall, leases: LeaseService, ttl: number): Promise<HttpResponse> {
  call.authorize((caller) => caller.requireAny("write"));
  audit(call.request, { keys: [] });
  await call.confirmAccess();
  const { id } = await leases.grant(ttl, grantOwnerOf(call.caller.identity), call.request);
  audit(call.request, { details: { lease: id, ttl } });
  return call.json({ id, ttl }, 201);
}

async function renew(call: RouteCall, leases: LeaseService): Promise<HttpResponse> {
  const user = call.caller.identity.isRoot ? null : await authorizeRenewal(call, leases, call.param);
  const { id, ttl } = await leases.renew(call.param, user);
  return call.jsonText(`{"id":"${id}","ttl":${ttl}}`);
}

async function revoke(call: RouteCall, server: MemberServer): Promise<HttpResponse> {
  const { lease, index } = await revokeLease(call, server, call.param);
  call.isAudited = !isShared(lease) && lease.owner !== call.caller.identity.name;
  return call.json({ id: lease.id, index });
}

async function revokeAll(call: RouteCall, usage: UsageService, user: string): Promise<HttpResponse> {
  audit(call.request, { details: { user } });
  await call.readBarrier();
  const revoked = await usage.revokeLeasesOf(user, pendingWriteOf(call.request)?.context());
  // A deleted user can still own leases, so only a name without any can be a misspelling.
  if (revoked === 0) requireUser(call, user);
  audit(call.request, { details: { user, revoked } });
  return call.json({ revoked });
}

async function show(
  call: RouteCall,
  server: MemberServer,
  reads: LocalReads,
  stale: boolean,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  const { local } = server.leases;
  const user = await actingUser(call, local, call.param);
  const collect = async () => {
    const lease = usableLease(call, server, call.param, user);
    const [remaining, paths] = [local.remainingSeconds(lease), local.keysOf(lease.id)];
    if (call.caller.identity.kind === "guest")
      await authorizeGuest(call, call.param, local.pathsOf(call.param, 0), server);
    return statusText(call, { ttl: lease.ttl, remaining, paths });
  };
  const keyCount = local.keyCountOf(usableLease(call, server, call.param, user).id);
  return resultResponse(call, reads, keyCount, collect);
}

async function showExternal(
  call: RouteCall,
  server: GatewayServer,
  reads: LocalReads,
  stale: boolean,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  return resultResponse(call, reads, 0, async () => {
    const status = await server.externalLease(call.param);
    if (status === null) throw leaseError("lease-not-found", call.param.slice(0, 32), server.etcdIndex);
    if (call.caller.identity.kind === "guest") await authorizeGuest(call, call.param, status.paths, server);
    return statusText(call, status);
  });
}

function statusText({ caller, param: id }: RouteCall, { ttl, remaining, paths }: LeaseStatus): ResultText {
  const readable = paths.filter((path) => mayReadLeased(caller.identity, path));
  return { chunks: leaseChunks({ id, ttl, remaining }, readable), buffer: readable };
}

/** Returns a short result whole, and streams any other from a slot. */
async function resultResponse(
  call: RouteCall,
  reads: LocalReads,
  itemCount: number,
  collect: () => ResultText | Promise<ResultText>,
): Promise<HttpResponse> {
  if (itemCount <= SLICE_ITEMS) {
    const { chunks, buffer = [] } = await collect();
    const units = buffer.reduce((sum, text) => sum + text.length, 0);
    if (units <= CHUNK_UNITS) return { ...call.json({}), body: [...chunks].join("") };
  }
  const result = new ResultBody(reads, call.request, itemCount * RESULT_KEY_BYTES);
  const body = await result.open(() => call.wait(null).then(collect));
  return { ...call.json({}), body };
}

async function list(
  call: RouteCall,
  server: MemberServer,
  reads: LocalReads,
  stale: boolean,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  const local = localLeases(server);
  return resultResponse(call, reads, local.all().length, () => collectLeases(local));
}

/**
 * Collects in one step, so that the list is a consistent state. Serializing is the slow part. Only level 3 allows so many
 * leases that describing them would block the member; each is then described as of the time when it is sent.
 */
function collectLeases(local: LeaseService["local"]): ResultText {
  const leases = local.all();
  const describe = (lease: Lease): object => ({
    id: lease.id,
    ttl: lease.ttl,
    remaining: local.remainingSeconds(lease),
    keyCount: local.keyCountOf(lease.id),
    owner: isShared(lease) ? undefined : lease.owner?.toWellFormed(),
  });
  const described = leases.length <= LEASE_LIMITS.count ? leases.map(describe) : null;
  function* chunks(): Generator<string, void, void> {
    yield '{"leases":[';
    for (let start = 0; start < leases.length; start += SLICE_ITEMS) {
      const end = start + SLICE_ITEMS;
      const slice = described?.slice(start, end) ?? leases.slice(start, end).map(describe);
      yield (start > 0 ? "," : "") + JSON.stringify(slice).slice(1, -1);
    }
    yield "]}\n";
  }
  return { chunks: chunks() };
}

function leaseSchema(): z.ZodObject {
  return z.object({ id: z.string(), ttl: z.int() });
}

function statusSchema(): z.ZodObject {
  return leaseSchema().extend({ remaining: z.int().describe("The seconds until the lease expires.") });
}
