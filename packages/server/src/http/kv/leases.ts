// Serves /kv/leases. Hot path: `renew`, which skips validation and authentication if there is nothing to check.

import type { HttpResponse } from "@kv/rafthttp/http";
import { z } from "zod";
import { isPermitted, type Identity } from "../../auth/authorizer.ts";
import { requireFeatureLevel } from "../../cluster/feature-level.ts";
import { leaseError } from "../../propose/lease-errors.ts";
import type { LeaseService } from "../../propose/txn-api.ts";
import { logChange } from "../audit-log.ts";
import { nextIteration } from "../../scheduling/time-slicing.ts";
import type { KvCall } from "./call.ts";
import type { Caller } from "./caller.ts";
import { clientKey, toBase64 } from "./coding.ts";
import { flag, NO_PARAMETERS } from "./params.ts";
import type { KvDeps, Route } from "./route.ts";

type Handler = (call: KvCall, leases: LeaseService, deps: KvDeps) => Promise<HttpResponse>;

/** The number of leases that a listing serializes per event-loop iteration, in about 2 ms. */
const SLICE_LEASES = 2_048;

const grantBody = z.strictObject({ ttl: z.int().positive() });
const readQuery = z.strictObject({ stale: flag });

/** Returns the routes of leases. */
export function leaseRoutes(deps: KvDeps): Route[] {
  const { leases } = deps.server;
  const route = (method: Route["method"], path: string, handler: Handler): Route => ({
    method,
    path,
    feature: "lease",
    handle: leases === undefined ? null : (call) => handler(call, leases, deps),
  });
  return [
    route("POST", "/kv/leases/:id/renew", renew),
    route("GET", "/kv/leases/:id", show),
    route("DELETE", "/kv/leases/:id", revoke),
    route("GET", "/kv/leases", list),
    route("POST", "/kv/leases", grant),
  ];
}

/** Returns the name to compare with a lease's owner: null for root, who may use every lease, and "" for a guest. */
export function leaseUserOf({ isRoot, name }: Identity): string | null {
  return isRoot ? null : (name ?? "");
}

async function grant(call: KvCall, leases: LeaseService): Promise<HttpResponse> {
  call.query(NO_PARAMETERS);
  const body = await call.body(grantBody);
  const caller = await call.caller();
  if (caller.identity.write.length === 0) caller.requireRoot();
  const { id, ttl } = await leases.grant(body.ttl, caller.identity.name, call.request);
  return call.json({ id, ttl }, 201);
}

async function renew(call: KvCall, leases: LeaseService, { guard }: KvDeps): Promise<HttpResponse> {
  if (hasInput(call)) await requireNoInput(call);
  const user = guard.isEnabled ? leaseUserOf((await call.caller()).identity) : null;
  const { id, ttl } = await leases.renew(call.param, user);
  return call.jsonText(`{"id":"${id}","ttl":${ttl}}`);
}

async function revoke(call: KvCall, leases: LeaseService, { logger }: KvDeps): Promise<HttpResponse> {
  await requireNoInput(call);
  const caller = await call.caller();
  if (!caller.identity.isRoot) await authorizeOwnerless(call, leases, caller);
  const { lease, index } = await leases.revoke(call.param, leaseUserOf(caller.identity), call.request);
  if (lease.owner !== null && lease.owner !== caller.identity.name) logChange(call.request, logger);
  return call.json({ id: lease.id, index });
}

/**
 * Requires write permission for the keys of a lease that has no owner. Reading a key reveals its lease's ID, so
 * read permission would otherwise be enough to delete the key.
 */
async function authorizeOwnerless(call: KvCall, { local }: LeaseService, caller: Caller): Promise<void> {
  await call.readBarrier();
  if (local.get(call.param, null)?.owner !== null) return;
  for (const path of local.keysOf(call.param))
    caller.require({ key: clientKey(path), isWrite: true, recursive: false });
}

async function show(call: KvCall, { local }: LeaseService, deps: KvDeps): Promise<HttpResponse> {
  const { identity } = await call.prepareRead(call.query(readQuery).stale, () => undefined);
  requireFeatureLevel(deps.server, 1);
  const lease = local.get(call.param, leaseUserOf(identity));
  if (lease === null) throw leaseError("lease-not-found", call.param.slice(0, 32), deps.server.etcdIndex);
  const keys = local
    .keysOf(lease.id)
    .map(clientKey)
    .filter((key) => isPermitted(identity, { key, isWrite: false, recursive: false }));
  const binary = keys.filter((key) => !key.isWellFormed());
  return call.json({
    id: lease.id,
    ttl: lease.ttl,
    remaining: local.remainingSeconds(lease),
    keys: keys.filter((key) => key.isWellFormed()),
    keysBase64: binary.length === 0 ? undefined : binary.map(toBase64),
  });
}

async function list(call: KvCall, { local }: LeaseService, deps: KvDeps): Promise<HttpResponse> {
  await call.prepareRead(call.query(readQuery).stale, (caller) => caller.requireRoot());
  requireFeatureLevel(deps.server, 1);
  // Collect in one step, so that the list is a consistent state. Serializing is the slow part.
  const leases = local.all().map((lease) => ({
    id: lease.id,
    ttl: lease.ttl,
    remaining: local.remainingSeconds(lease),
    keyCount: local.keyCountOf(lease.id),
    owner: lease.owner?.toWellFormed(),
  }));
  const slices: string[] = [];
  for (let start = 0; start < leases.length; start += SLICE_LEASES) {
    if (start > 0) await nextIteration();
    slices.push(JSON.stringify(leases.slice(start, start + SLICE_LEASES)).slice(1, -1));
  }
  return call.jsonText(`{"leases":[${slices.join(",")}]}`);
}

function hasInput({ request }: KvCall): boolean {
  const hasBody =
    (request.header("content-length") ?? "0") !== "0" || request.header("transfer-encoding") !== undefined;
  return hasBody || request.query !== "";
}

async function requireNoInput(call: KvCall): Promise<void> {
  call.query(NO_PARAMETERS);
  await call.body(NO_PARAMETERS);
}
