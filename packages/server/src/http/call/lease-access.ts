// Decides who may attach keys to a lease, renew it, revoke it and see its keys, for /kv/ and the v3 API.

import { ErrorCode, EtcdError, type Lease } from "@kv/store";
import { isV3Lease } from "@kv/store/internal";
import type { MemberServer, Server } from "../../api/server-api.ts";
import type { LeaseService } from "../../api/txn-api.ts";
import { auditOf, type AuditRecord } from "../../auth/access/audit-record.ts";
import { isPermitted, type Identity } from "../../auth/access/identity.ts";
import { segmentsOf } from "../../auth/access/key-ranges.ts";
import { KV_LEVEL, requireFeatureLevel } from "../../config/feature-level.ts";
import { leaseError } from "../../propose/lease-errors.ts";
import { nextIteration, runSliced } from "../../scheduling/time-slicing.ts";
import { leasedKey } from "../../streams/node-json.ts";
import { auditedText, KEYS_MAX } from "./audit-log.ts";
import type { Call } from "./call.ts";
import type { Caller } from "./caller.ts";

type LocalLeases = LeaseService["local"];

/** The user that an entry names for a guest. No account has this name. */
const GUEST = "";

const WHOLE_KEY_SPACE = { key: "/", isWrite: true, recursive: true };

/** The last component of a key that `append` created. */
const IN_ORDER_NAME = /\/\d{20}$/;

/** The check of a lease with more keys is remembered, so that the next one covers only the keys written since. */
const RECHECKED_KEYS_MAX = 512;
const REMEMBERED_LEASES_MAX = 4_096;

/** The keys that are copied for the audit log in about a millisecond. */
const SLICE_KEYS = 1_024;

/** The keys that a revocation in flight holds for the audit log. */
const ESTIMATED_KEYS_MAX = 512;

/** For each member, lease and set of write permissions, the store index up to which the lease's keys are permitted. */
const checkedIndexes = new WeakMap<LocalLeases, Map<string, WeakMap<object, number>>>();

/** Returns the name to compare with a lease's owner: null for root, who may use every lease, and "" for a guest. */
export function leaseUserOf({ isRoot, name }: Identity): string | null {
  return isRoot ? null : (name ?? GUEST);
}

function isRestrictedGuest(identity: Identity): boolean {
  return identity.kind === "guest" && !isPermitted(identity, WHOLE_KEY_SPACE);
}

/**
 * Returns the owner of a lease that the caller grants. A restricted guest owns its lease, which distinguishes that lease from
 * another program's lease without an owner, such as one from etcd.
 */
export function grantOwnerOf(identity: Identity): string | null {
  return isRestrictedGuest(identity) ? GUEST : identity.name;
}

/** Reports whether a lease belongs to no user, so that the permissions for its keys decide who may use it. */
export function isShared({ owner }: Lease): boolean {
  return owner === null || owner === GUEST;
}

/**
 * Like `leaseUserOf`, for one lease. A user who may write all keys of a v3 lease acts as its owner, so that a program keeps
 * its lease when it moves to another user. A lease without keys, and one from /kv/, is only its owner's. Every user acts as
 * the owner of a guest's lease.
 */
export async function actingUser(call: Call, local: LocalLeases, id: string): Promise<string | null> {
  return runSliced(actingUserOf(call, local, id));
}

function* actingUserOf(call: Call, local: LocalLeases, id: string): Generator<void, string | null, void> {
  const [user, lease] = [leaseUserOf(call.caller.identity), local.get(id, null)];
  if (user !== null && lease?.owner === GUEST) return GUEST;
  if (lease === null || !isV3Lease(lease) || local.get(id, user) !== null) return user;
  if (call.caller.identity.kind === "guest" || local.keyCountOf(id) === 0) return user;
  try {
    yield* requireKeys(call, local, lease);
    return lease.owner;
  } catch (error) {
    // Each API reports this as it does any other user's lease.
    if (error instanceof EtcdError && error.errorCode === ErrorCode.Unauthorized) return user;
    throw error;
  }
}

/**
 * Checks that the caller may attach keys to these leases, and returns the user for the entry to compare with their owners.
 * A key that the holder of a shared lease may not write stops its renewals, so attaching one needs permission for the keys
 * that would then expire.
 */
export async function authorizeAttach(
  call: Call,
  { local }: LeaseService,
  ids: ReadonlySet<string>,
): Promise<string | null> {
  const user = leaseUserOf(call.caller.identity);
  // A lagging member may not know a lease yet.
  if (user !== GUEST && [...ids].every((id) => local.get(id, null)?.owner === user)) return user;
  await call.readBarrier();
  // One wait covers all leases, because each wait checks every key of the request again.
  return call.wait(runSliced(requireSharedKeys(call, local, ids)));
}

function* requireSharedKeys(
  call: Call,
  local: LocalLeases,
  ids: ReadonlySet<string>,
): Generator<void, string | null, void> {
  const owners = new Set<string>();
  let areUsable = true;
  for (const id of ids) {
    const lease = local.get(id, yield* actingUserOf(call, local, id));
    if (lease === null) {
      areUsable = false;
      continue;
    }
    if (isShared(lease)) yield* requireKeys(call, local, lease);
    if (lease.owner !== null) owners.add(lease.owner);
    // The first key would let a guest revoke the lease, or stop its holder's renewals.
    else if (isRestrictedGuest(call.caller.identity) && local.keyCountOf(id) === 0)
      call.caller.deny(WHOLE_KEY_SPACE);
  }
  const [owner = leaseUserOf(call.caller.identity)] = areUsable ? owners : [];
  // An entry names only one user.
  return areUsable && owners.size > 1 ? null : owner;
}

/**
 * Checks that the caller may renew a lease, and returns its `actingUser`. No read barrier is needed: a lagging member
 * catches up by applying this renewal, and denies the next one.
 */
export async function authorizeRenewal(
  call: Call,
  { local }: LeaseService,
  id: string,
): Promise<string | null> {
  const user = await actingUser(call, local, id);
  const lease = findLease(call, local, id, user);
  if (lease !== null) await authorizeHolder(call, local, lease);
  return user;
}

/** Checks that the caller may write all keys of a lease, and some key if it has none. */
export async function authorizeHolder(call: Call, local: LocalLeases, lease: Lease): Promise<void> {
  await runSliced(requireKeys(call, local, lease));
  call.caller.requireAny("write");
}

/**
 * Checks that a guest may revoke or inspect a lease. Unless a guest owns the lease, that needs write permission for each of
 * its keys. A lease without keys may be any program's, and needs it for the whole key space.
 *
 * @throws {KvError} 601, as for another user's lease.
 */
export async function authorizeGuest(
  { caller: { identity }, request }: Call,
  id: string,
  paths: Iterable<string | null>,
  server: Server,
): Promise<void> {
  if (isPermitted(identity, WHOLE_KEY_SPACE)) return;
  if (server.mode !== "gateway" && server.leases.local.get(id, null)?.owner === GUEST) return;
  let isHolder = false;
  for (const path of paths) {
    if (path === null) await nextIteration();
    else if (!(isHolder = isPermitted(identity, { key: leasedKey(path), isWrite: true, recursive: false })))
      break;
  }
  if (isHolder) return;
  auditOf(request)?.deny();
  throw leaseError("lease-not-found", id, server.etcdIndex);
}

/** Revokes a lease if the caller may write its keys. `onPropose` is called before anything can change. */
export async function revokeLease(
  call: Call,
  server: MemberServer,
  id: string,
  onPropose?: () => void,
): ReturnType<LeaseService["revoke"]> {
  const { leases } = server;
  await call.confirmAccess();
  const user = await actingUser(call, leases.local, id);
  const held = user === null ? null : usableLease(call, server, id, user);
  // Check before proposing too, so that a caller without permission cannot fence the lease.
  if (held !== null) await call.wait(runSliced(requireKeys(call, leases.local, held)));
  if (call.caller.identity.kind === "guest")
    await authorizeGuest(call, id, leases.local.pathsOf(id, 0), server);
  const authorize = held === null ? undefined : () => void [...requireKeys(call, leases.local, held)];
  const record = auditOf(call.request);
  // If the outcome is unknown, the keys that this member knows of are the best estimate.
  if (record !== undefined) {
    const { local } = leases;
    const paths = local.keyCountOf(id) > ESTIMATED_KEYS_MAX ? local.pathsOf(id, 0) : local.keysOf(id);
    await runSliced(auditDeletes(record, paths, ESTIMATED_KEYS_MAX));
  }
  onPropose?.();
  const revoked = await leases.revoke(id, user, call.request, authorize);
  if (record !== undefined) record.index = revoked.index;
  if (record !== undefined && revoked.paths) await runSliced(auditDeletes(record, revoked.paths, KEYS_MAX));
  return revoked;
}

/** Copies the first `count` keys, and the first one that decides whether the record is written. */
function* auditDeletes(
  record: AuditRecord,
  paths: Iterable<string | null>,
  count: number,
): Generator<void, void, void> {
  const keys: string[] = [];
  let [keyCount, isCovered] = [0, false];
  for (const path of paths) {
    if (path === null || ++keyCount % SLICE_KEYS === 0) yield;
    if (path === null || (isCovered && keyCount > count)) continue;
    const key = auditedText(leasedKey(path));
    isCovered ||= record.isCovered(key);
    if (isCovered || keyCount <= count) keys.push(key);
  }
  record.keys = record.deletes = keys;
  record.keyCount = keyCount;
}

/** Reports whether a listing of a lease shows the file at a store path. */
export function mayReadLeased(identity: Identity, path: string): boolean {
  return identity.isRoot || isPermitted(identity, { key: leasedKey(path), isWrite: false, recursive: false });
}

/** Returns the lease if `user` may use it. Only the audit log tells another user's lease from a missing one. */
function findLease(call: Call, local: LocalLeases, id: string, user: string | null): Lease | null {
  const lease = local.get(id, user);
  if (lease === null && local.get(id, null) !== null) auditOf(call.request)?.deny();
  return lease;
}

/** Returns the local store's leases. @throws {KvError} 600 at feature level 0. */
export function localLeases(server: MemberServer): LocalLeases {
  requireFeatureLevel(server, KV_LEVEL);
  return server.leases.local;
}

/** @throws {KvError} 600 at feature level 0, or 601 unless the lease exists and `user` may use it. */
export function usableLease(call: Call, server: MemberServer, id: string, user: string | null): Lease {
  const lease = findLease(call, localLeases(server), id, user);
  if (lease === null) throw leaseError("lease-not-found", id.slice(0, 32), server.etcdIndex);
  return lease;
}

/** Requires write permission for a lease's keys, because a renewal refreshes them and a revocation deletes them. */
function* requireKeys(
  { caller, store }: Call,
  local: LocalLeases,
  lease: Lease,
): Generator<void, void, void> {
  if (isPermitted(caller.identity, WHOLE_KEY_SPACE)) return;
  if (local.keyCountOf(lease.id) <= RECHECKED_KEYS_MAX) {
    for (const path of local.keysOf(lease.id)) requireWrite(caller, lease, path);
    return;
  }
  const byLease = checkedIndexes.get(local) ?? new Map<string, WeakMap<object, number>>();
  if (byLease.size === REMEMBERED_LEASES_MAX) byLease.clear();
  const checkId = `${lease.id} ${lease.owner === caller.identity.name}`;
  const indexes = byLease.get(checkId) ?? new WeakMap<object, number>();
  checkedIndexes.set(local, byLease.set(checkId, indexes));
  const permitted = caller.identity.ranges ?? segmentsOf(caller.identity.write);
  const [checkedIndex, { index }] = [indexes.get(permitted) ?? 0, store];
  if (checkedIndex === index) return;
  for (const path of local.pathsOf(lease.id, checkedIndex)) {
    if (path === null) yield;
    else requireWrite(caller, lease, path);
  }
  indexes.set(permitted, index);
}

function requireWrite(caller: Caller, { owner }: Lease, path: string): void {
  const access = { key: leasedKey(path), isWrite: true, recursive: false };
  if (isPermitted(caller.identity, access)) return;
  // A pattern for a directory is enough to append a key, so it also lets the lease's owner keep that key.
  if (owner !== null && owner === caller.identity.name)
    access.key = access.key.replace(IN_ORDER_NAME, "") || "/";
  if (!isPermitted({ ...caller.identity, ranges: undefined }, access)) caller.deny(access);
}
