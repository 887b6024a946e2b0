// Serves /kv/leases. Hot path: `renew`.

import type { HttpResponse } from "@kv/rafthttp/http";
import type { Lease } from "@kv/store";
import { LEASE_LIMITS, RESULT_KEY_BYTES } from "@kv/store/internal";
import { z } from "zod";
import { audit } from "../../auth/access/audit-record.ts";
import { requireFeatureLevel } from "../../config/feature-level.ts";
import { leaseError } from "../../propose/lease-errors.ts";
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
  mayReadLeased,
  pathsOf,
  revokeLease,
  usableLease,
} from "../call/lease-access.ts";
import { jsonBody, staleFlag } from "../routing/params.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";
import { leaseChunks } from "./lease-body.ts";
import { requireUser } from "./usage.ts";

/** The number of leases or keys that are serialized in about 2 ms. */
const SLICE_ITEMS = 2_048;

const grantBody = z.strictObject({ ttl: z.int().positive().describe("In seconds, at most 24 hours.") });
const readQuery = z.strictObject({ stale: staleFlag });

/** Returns the routes of leases. */
export function leaseRoutes(deps: RouteDeps, reads: LocalReads | undefined): Route[] {
  const { leases, usage } = deps.server;
  const isExternal = deps.server.externalLease !== undefined;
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
      handle: leases ? (call) => renew(call, leases) : null,
    }),
    route({
      method: "GET",
      path: "/kv/leases/:id",
      id: "getLease",
      summary: "Get a lease and its keys",
      // Clients take the feature to mean that they can grant leases.
      feature: isExternal ? undefined : "lease",
      access: "caller",
      audit: null,
      query: readQuery,
      responses: () => ({
        200: statusSchema().extend({ keys: z.array(z.string()), keysBase64: z.array(z.string()).optional() }),
      }),
      handle: leases || isExternal ? (call, { query }) => show(call, deps, reads, query.stale) : null,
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
      handle: leases ? (call) => revoke(call, leases, deps) : null,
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
      handle: leases ? (call, { query }) => list(call, leases, deps, reads, query.stale) : null,
    }),
    route({
      method: "POST",
      path: "/kv/leases",
      id: "grantLease",
      summary: "Grant a lease; requires feature level 3",
      feature: "lease",
      access: "caller",
      audit: null,
      body: jsonBody(grantBody),
      responses: () => ({ 201: leaseSchema() }),
      handle: leases ? (call, { body }) => grant(call, leases, body.ttl) : null,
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
      handle: usage ? (call, { query }) => revokeAll(call, usage, query.user) : null,
    }),
  ];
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

async function revoke(call: RouteCall, leases: LeaseService, { server }: RouteDeps): Promise<HttpResponse> {
  const { lease, index } = await revokeLease(call, { leases, server }, call.param);
  call.isAudited = !isShared(lease) && lease.owner !== call.caller.identity.name;
  return call.json({ id: lease.id, index });
}

async function revokeAll(call: RouteCall, usage: UsageService, user: string): Promise<HttpResponse> {
  audit(call.request, { details: { user } });
  await call.readBarrier();
  const revoked = await usage.revokeLeasesOf(user);
  // A deleted user can still own leases, so only a name without any can be a misspelling.
  if (revoked === 0) requireUser(call, user);
  audit(call.request, { details: { user, revoked } });
  return call.json({ revoked });
}

async function show(
  call: RouteCall,
  deps: RouteDeps,
  reads: LocalReads | undefined,
  stale: boolean,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  const { leases } = deps.server;
  const user = leases ? await actingUser(call, leases.local, call.param) : null;
  const collect = async () => {
    const { ttl, remaining, paths } = leases
      ? localStatus(call, leases, user, deps)
      : await externalStatus(call, deps);
    if (call.caller.identity.kind === "guest")
      await authorizeGuest(call, call.param, leases ? pathsOf(leases.local, call.param) : paths, deps.server);
    const readable = paths.filter((path) => mayReadLeased(call.caller.identity, path));
    return { chunks: leaseChunks({ id: call.param, ttl, remaining }, readable), buffer: readable };
  };
  const keyCount =
    leases?.local.keyCountOf(usableLease(call, leases.local, call.param, user, deps.server).id) ?? 0;
  const body = await resultBody(call, reads, keyCount, collect);
  return { ...call.json({}), body };
}

/** Returns a short result whole, and streams any other from a slot. */
async function resultBody(
  call: RouteCall,
  reads: LocalReads | undefined,
  itemCount: number,
  collect: () => ResultText | Promise<ResultText>,
): Promise<string | ResultBody> {
  if (reads === undefined || itemCount <= SLICE_ITEMS) {
    const { chunks, buffer = [] } = await collect();
    const units = buffer.reduce((sum, text) => sum + text.length, 0);
    if (reads === undefined || units <= CHUNK_UNITS) return [...chunks].join("");
  }
  return new ResultBody(reads, call.request, itemCount * RESULT_KEY_BYTES).open(() =>
    call.wait(null).then(collect),
  );
}

function localStatus(
  call: RouteCall,
  { local }: LeaseService,
  user: string | null,
  deps: RouteDeps,
): LeaseStatus {
  const lease = usableLease(call, local, call.param, user, deps.server);
  return { ttl: lease.ttl, remaining: local.remainingSeconds(lease), paths: local.keysOf(lease.id) };
}

async function externalStatus({ param: id }: RouteCall, { server }: RouteDeps): Promise<LeaseStatus> {
  const status = (await server.externalLease?.(id)) ?? null;
  if (status === null) throw leaseError("lease-not-found", id.slice(0, 32), server.etcdIndex);
  return status;
}

async function list(
  call: RouteCall,
  { local }: LeaseService,
  deps: RouteDeps,
  reads: LocalReads | undefined,
  stale: boolean,
): Promise<HttpResponse> {
  await call.prepareRead(stale);
  requireFeatureLevel(deps.server, 1);
  const body = await resultBody(call, reads, local.all().length, () => collectLeases(local));
  return { ...call.json({}), body };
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
