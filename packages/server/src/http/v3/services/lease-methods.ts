// The Lease service. Its leases are those of /kv/leases.

import { keyOfPath } from "@kv/store/internal";
import { audit } from "../../../auth/access/audit-record.ts";
import { leaseKeptDepthOf } from "../../../auth/access/key-ranges.ts";
import { HEADER, HEADER_ONLY, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message, REPEATED } from "../../../entries/v3/schema.ts";
import { runSliced } from "../../../scheduling/time-slicing.ts";
import { leasedKey } from "../../../streams/node-json.ts";
import { authorizeGuest, grantOwnerOf, mayReadLeased, revokeLease } from "../../call/lease-access.ts";
import type { V3Call } from "../call.ts";
import {
  authorizeInspection,
  isOwnLease,
  leaseFailureOf,
  requireHolder,
  visibleLease,
} from "../foreign-leases.ts";
import { GRPC_FORMAT } from "../formats/grpc-format.ts";
import { keepAlive } from "./keep-alive.ts";
import { streaming, unary, type Method, type V3Deps } from "../method.ts";
import { UNSLOTTED_KEYS_MAX } from "../transact.ts";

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

/** The keys that are checked in about a millisecond. */
const SLICE_KEYS = 1_024;

const ID = { json: "ID" };
const TTL = { json: "TTL" };

const LEASE_FIELDS = { ...HEADER, id: [2, "lease", ID], ttl: [3, "int", TTL] } as const;
const LEASE_RESPONSE = message<LeaseResponse>(LEASE_FIELDS);
const ID_ONLY = message<WithId>({ id: [1, "lease", ID] });

export function leaseMethods(deps: V3Deps): Method[] {
  const { leases } = deps;
  const inFlight = { count: 0 };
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
        const { index } = await revokeLease(call, deps.server, id ?? "", () => call.beginWrite()).catch(
          (error: unknown) => {
            throw leaseFailureOf(error, call, [id ?? ""], deps);
          },
        );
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
        for await (const renewals of keepAlive(call, batches, inFlight, deps)) {
          const encoded = renewals.map((renewal) =>
            call.format.encode(LEASE_RESPONSE, { header: call.header(), ...renewal }),
          );
          // As JSON, each response is one HTTP chunk.
          yield* call.format === GRPC_FORMAT
            ? [Buffer.concat(encoded.map((frame) => Buffer.from(frame)))]
            : encoded;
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
        const keyCount = keys ? leases.local.keyCountOf(visibleLease(call, id, deps)?.id ?? "") : 0;
        if (keyCount > UNSLOTTED_KEYS_MAX) await call.takeSlot(keyCount);
        const lease = visibleLease(call, id, deps);
        if (lease === null) return { header: call.header(), id, ttl: -1 };
        if (call.isGuest)
          await authorizeGuest(call, lease.id, leases.local.pathsOf(lease.id, 0), deps.server).catch(
            (error: unknown) => {
              throw leaseFailureOf(error, call, [lease.id], deps);
            },
          );
        else if (!isOwnLease(call, id, deps))
          await runSliced(authorizeInspection(call, lease.id, keys, deps), call.pace);
        return {
          header: call.header(),
          id,
          ttl: leases.local.remainingSeconds(lease),
          grantedTtl: lease.ttl,
          keys: keys ? await runSliced(readableKeys(call, lease.id, deps), call.pace) : [],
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
        const count = leases.local.all().length;
        if (count > UNSLOTTED_KEYS_MAX) await call.takeSlot(count);
        return { header: call.header(), leases: leases.local.all() };
      },
    }),
  ];
}

/** Grants a lease to the caller. */
export async function grantLease(
  call: V3Call,
  { id, ttl }: WithId & { ttl: number },
  deps: V3Deps,
): ReturnType<V3Deps["v3"]["grant"]> {
  const { request } = call;
  call.markWrite();
  audit(request, { keys: [] });
  const granted = await call.retrying(() => {
    const { identity } = call.caller;
    requireHolder(call, deps);
    call.beginWrite();
    return deps.v3.grant({ id, ttl, keptDepth: leaseKeptDepthOf(identity) }, grantOwnerOf(identity), request);
  });
  audit(request, { details: { lease: granted.lease.id, ttl: granted.lease.ttl }, index: granted.revision });
  return granted;
}

/** Lists the keys in no particular order, as etcd does. */
function* readableKeys({ caller }: V3Call, id: string, { leases }: V3Deps): Generator<void, string[], void> {
  const paths: string[] = [];
  for (const [at, path] of leases.local.keysOf(id).entries()) {
    if (at % SLICE_KEYS === SLICE_KEYS - 1) yield;
    if (mayReadLeased(caller.identity, path) && keyOfPath(leasedKey(path)) !== null) paths.push(path);
  }
  // Each key is built when it is encoded, because a copy of all of them may not fit into the heap.
  return new Proxy(paths, {
    get(target, name) {
      const item: unknown = Reflect.get(target, name);
      return typeof item === "string" ? keyOfPath(leasedKey(item)) : item;
    },
  });
}
