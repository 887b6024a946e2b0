// A time to live is a lease, and the id of the lease says when it ends: whoever reads a thousand keys need not ask
// for a thousand leases. An id made by etcd itself nearly always has higher bits than these.
//
//   milliseconds since 1970 | gateway, 5 bits | counter, 3 bits | check, 4 bits
//
// The low twelve bits are nanoseconds of the expiration that clients see, so that it leads back to its lease.

import type { UnixNanos } from "@kv/store";

const NANOS_PER_MS = 1_000_000n;
const LOW_BITS = 12n;
const LOW_MASK = 0xfffn;

/** So that gateways seldom choose the same id: then one of them has to choose again. */
export const GATEWAY_NUMBERS = 32;

/** How many leases one gateway can make for one millisecond. */
export const LEASES_PER_MS = 8;

/** 2000 to 2248. */
const FIRST_MS = 946_684_800_000n;
const LAST_MS = (1n << 43n) - 1n;

/** The id of a lease that ends in this millisecond. */
export function leaseId(ms: bigint, gateway: number, count: number): bigint {
  const upper = (ms << 8n) | BigInt(gateway * LEASES_PER_MS + count);
  return (upper << 4n) | checkOf(upper);
}

/** When a lease ends; null: not one of a gateway, or none. */
export function expirationOf(lease: bigint): UnixNanos | null {
  const ms = lease >> LOW_BITS;
  if (ms < FIRST_MS || ms > LAST_MS || checkOf(lease >> 4n) !== (lease & 15n)) return null;
  return ms * NANOS_PER_MS + (lease & LOW_MASK);
}

/** The lease that ends then. */
export function leaseOf(expiration: UnixNanos): bigint {
  return ((expiration / NANOS_PER_MS) << LOW_BITS) | (expiration % NANOS_PER_MS);
}

function checkOf(upper: bigint): bigint {
  return ((upper * 0x9e3779b9n) >> 20n) & 15n;
}
