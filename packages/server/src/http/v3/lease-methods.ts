// The Lease service. Its leases are those of /kv/leases.

import { NONE } from "@kv/raft";
import { keyOfStorePath } from "@kv/store/internal";
import { audit, auditOf } from "../../auth/audit-record.ts";
import { leaseFloorOf } from "../../auth/key-ranges.ts";
import { HEADER, HEADER_ONLY, type WithHeader } from "../../entries/v3/key-messages.ts";
import { message, REPEATED } from "../../entries/v3/schema.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { etcdV3Error } from "../../errors/v3-error.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import {
  authorizeRenewal,
  findLease,
  leaseUserOf,
  mayReadLeased,
  revokeLease,
} from "../call/lease-access.ts";
import type { V3Call } from "./call.ts";
import { streaming, unary, type Method, type V3Deps } from "./method.ts";
import { UNSLOTTED_KEYS_MAX } from "./transact.ts";

interface WithId {
  readonly id: string | null;
}

interface LeaseResponse extends WithHeader, WithId {
  readonly ttl: number;
}

interface TimeToLiveResponse extends LeaseResponse {
  readonly grantedTtl: number;
  readonly keys: readonly string[];
}

const ID = { json: "ID" };
const TTL = { json: "TTL" };

const LEASE_FIELDS = { ...HEADER, id: [2, "lease", ID], ttl: [3, "int", TTL] } as const;
const LEASE_RESPONSE = message<LeaseResponse>(LEASE_FIELDS);
const ID_ONLY = message<WithId>({ id: [1, "lease", ID] });

export function leaseMethods(deps: V3Deps): Method[] {
  const { leases } = deps;
  return [
    unary({
      name: "/etcdserverpb.Lease/LeaseGrant",
      paths: ["/lease/grant"],
      access: "caller",
      request: message<WithId & { ttl: number }>({ ttl: [1, "int", TTL], id: [2, "lease", ID] }),
      response: LEASE_RESPONSE,
      async handle(call, { id, ttl }) {
        const { lease, revision } = await grantLease(call, { id, ttl }, deps);
        return { header: call.header(revision), id: lease.id, ttl: lease.ttl };
      },
    }),
    unary({
      name: "/etcdserverpb.Lease/LeaseRevoke",
      paths: ["/lease/revoke", "/kv/lease/revoke"],
      access: "caller",
      request: ID_ONLY,
      response: HEADER_ONLY,
      async handle(call, { id }) {
        call.markWrite();
        audit(call.request, { details: { lease: id } });
        const { index } = await revokeLease(call, deps, id ?? "", () => call.beginWrite());
        return { header: call.header(index) };
      },
    }),
    streaming({
      name: "/etcdserverpb.Lease/LeaseKeepAlive",
      paths: ["/lease/keepalive"],
      access: "caller",
      request: ID_ONLY,
      response: LEASE_RESPONSE,
      respondsToEach: true,
      async *open(call, batches) {
        // A client renews all its leases on one stream, so the renewals of a batch share a raft entry.
        for await (const batch of batches) {
          if (call.requiresLeader && deps.server.leader === NONE) throw etcdV3Error("no-leader");
          const denials = await denialsOf(call, batch, deps);
          // A denial ends the stream, but must not make the client's other leases expire.
          const permitted = batch.filter(({ id }) => !denials.has(id));
          const responses = await Promise.all(permitted.map(({ id }) => renew(call, id, deps)));
          const encoded = responses.map((response) =>
            Buffer.from(call.format.encode(LEASE_RESPONSE, response)),
          );
          if (encoded.length > 0) yield Buffer.concat(encoded);
          for (const error of denials.values()) throw error;
          auditOf(call.request)?.reportDenial?.();
        }
      },
    }),
    unary({
      name: "/etcdserverpb.Lease/LeaseTimeToLive",
      paths: ["/lease/timetolive", "/kv/lease/timetolive"],
      access: "caller",
      request: message<WithId & { keys: boolean }>({ id: [1, "lease", ID], keys: [2, "bool"] }),
      response: message<TimeToLiveResponse>({
        ...LEASE_FIELDS,
        grantedTtl: [4, "int", { json: "grantedTTL" }],
        keys: [5, "bytes", REPEATED],
      }),
      async handle(call, { id, keys }) {
        await call.readBarrier();
        const isLarge =
          keys &&
          leases.local.keyCountOf(findLease(call, leases.local, id ?? "")?.id ?? "") > UNSLOTTED_KEYS_MAX;
        if (isLarge) await call.takeSlot();
        const lease = findLease(call, leases.local, id ?? "");
        if (lease === null) return { header: call.header(), id, ttl: -1 };
        return {
          header: call.header(),
          id,
          ttl: leases.local.remainingSeconds(lease),
          grantedTtl: lease.ttl,
          keys: keys ? await runSliced(readableKeys(call, lease.id, deps)) : [],
        };
      },
    }),
    unary({
      name: "/etcdserverpb.Lease/LeaseLeases",
      paths: ["/lease/leases", "/kv/lease/leases"],
      access: "root",
      request: message<object>({}),
      response: message<WithHeader & { leases: readonly WithId[] }>({
        ...HEADER,
        leases: [2, () => ID_ONLY, REPEATED],
      }),
      async handle(call) {
        await call.readBarrier();
        return { header: call.header(), leases: leases.local.all() };
      },
    }),
  ];
}

/** Grants a lease to the caller. */
export async function grantLease(
  call: V3Call,
  { id, ttl }: WithId & { ttl: number },
  { v3 }: V3Deps,
): ReturnType<V3Deps["v3"]["grant"]> {
  const { caller, request } = call;
  call.markWrite();
  audit(request, { keys: [] });
  caller.requireAny("write");
  call.beginWrite();
  const granted = await v3.grant(
    { id, ttl, floor: leaseFloorOf(caller.identity) },
    caller.identity.name,
    request,
  );
  audit(request, { details: { lease: granted.lease.id, ttl: granted.lease.ttl }, index: granted.revision });
  return granted;
}

/** Lists the keys in no particular order, as etcd does. */
function* readableKeys({ caller }: V3Call, id: string, { leases }: V3Deps): Generator<void, string[], void> {
  const keys = new Set<string>(); // a key that is written between two slices appears again
  for (const path of leases.local.pathsOf?.(id, 0) ?? leases.local.keysOf(id)) {
    if (path === null) yield;
    const key = path !== null && mayReadLeased(caller.identity, path) ? keyOfStorePath(path) : null;
    if (key !== null) keys.add(key);
  }
  return [...keys];
}

/** Returns the error for each lease that the caller may not renew. */
async function denialsOf(
  call: V3Call,
  batch: readonly WithId[],
  { leases }: V3Deps,
): Promise<Map<string | null, unknown>> {
  const denials = new Map<string | null, unknown>();
  const { identity } = call.caller;
  for (const id of identity.isRoot ? [] : new Set(batch.map((request) => request.id)))
    await authorizeRenewal(call, leases, id ?? "").catch((error: unknown) => denials.set(id, error));
  return denials;
}

/** A lease that does not exist has the TTL 0. Each renewal counts as a write, as it does in /kv/. */
async function renew(call: V3Call, id: string | null, { leases, server }: V3Deps): Promise<LeaseResponse> {
  server.usage?.clients.counterOf(call.request, call.caller.identity.name).count(true, false);
  try {
    const { ttl } = await leases.renew(id ?? "", leaseUserOf(call.caller.identity));
    return { header: call.header(), id, ttl };
  } catch (error) {
    if (!(error instanceof KvError) || error.errorCode !== KvErrorCode.LeaseNotFound) throw error;
    return { header: call.header(), id, ttl: 0 };
  }
}
