// The Lease service. Its leases are those of /kv/leases.

import { keyOfStorePath } from "@kv/store/internal";
import { HEADER, HEADER_ONLY, type WithHeader } from "../../entries/v3/key-messages.ts";
import { message, REPEATED } from "../../entries/v3/schema.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { leaseUserOf } from "../kv/leases.ts";
import type { V3Call } from "./call.ts";
import { streaming, unary, type Method, type V3Deps } from "./method.ts";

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
      access: "root",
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
      access: "root",
      request: ID_ONLY,
      response: HEADER_ONLY,
      async handle(call, { id }) {
        call.beginWrite();
        const { index } = await leases.revoke(id ?? "", leaseUserOf(call.caller.identity), call.request);
        return { header: call.header(index) };
      },
    }),
    streaming({
      name: "/etcdserverpb.Lease/LeaseKeepAlive",
      paths: ["/lease/keepalive"],
      access: "root",
      request: ID_ONLY,
      response: LEASE_RESPONSE,
      async *open(call, batches) {
        // A client renews all its leases on one stream, so the renewals of a batch share a raft entry.
        for await (const batch of batches) {
          const responses = await Promise.all(batch.map(({ id }) => renew(call, id, deps)));
          const encoded = responses.map((response) =>
            Buffer.from(call.format.encode(LEASE_RESPONSE, response)),
          );
          yield Buffer.concat(encoded);
        }
      },
    }),
    unary({
      name: "/etcdserverpb.Lease/LeaseTimeToLive",
      paths: ["/lease/timetolive", "/kv/lease/timetolive"],
      access: "root",
      request: message<WithId & { keys: boolean }>({ id: [1, "lease", ID], keys: [2, "bool"] }),
      response: message<TimeToLiveResponse>({
        ...LEASE_FIELDS,
        grantedTtl: [4, "int", { json: "grantedTTL" }],
        keys: [5, "bytes", REPEATED],
      }),
      async handle(call, { id, keys }) {
        const { identity } = await call.prepareRead(false, () => undefined);
        const lease = leases.local.get(id ?? "", leaseUserOf(identity));
        if (lease === null) return { header: call.header(), id, ttl: -1 };
        return {
          header: call.header(),
          id,
          ttl: leases.local.remainingSeconds(lease),
          grantedTtl: lease.ttl,
          keys: keys ? leases.local.keysOf(lease.id).flatMap((path) => keyOfStorePath(path) ?? []) : [],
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
        await call.prepareRead(false, (caller) => caller.requireRoot());
        return { header: call.header(), leases: leases.local.all() };
      },
    }),
  ];
}

/** Grants a lease to the caller. */
export function grantLease(
  call: V3Call,
  { id, ttl }: WithId & { ttl: number },
  { v3 }: V3Deps,
): ReturnType<V3Deps["v3"]["grant"]> {
  call.caller.requireRoot();
  call.beginWrite();
  return v3.grant({ id, ttl, floor: 0 }, call.caller.identity.name, call.request);
}

/** A lease that does not exist has the TTL 0. */
async function renew(call: V3Call, id: string | null, { leases }: V3Deps): Promise<LeaseResponse> {
  try {
    const { ttl } = await leases.renew(id ?? "", leaseUserOf(call.caller.identity));
    return { header: call.header(), id, ttl };
  } catch (error) {
    if (!(error instanceof KvError) || error.errorCode !== KvErrorCode.LeaseNotFound) throw error;
    return { header: call.header(), id, ttl: 0 };
  }
}
