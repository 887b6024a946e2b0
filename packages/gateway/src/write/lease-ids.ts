// Encodes a key's expiration in its lease ID, so that listing a thousand keys needs no lease lookups. IDs
// that etcd generates almost always have higher bits set.
//
//   Unix milliseconds | gateway, 5 bits | counter, 3 bits | checksum, 4 bits
//
// The low 12 bits become the nanoseconds of the expiration that clients see, so an expiration maps back to
// its lease.

import type { UnixNanos } from "@kv/store";

export const NANOS_PER_MS = 1_000_000n;
const LOW_BITS = 12n;
const LOW_MASK = 0xfffn;

/**
 * Gateways pick a random number below this to make ID collisions rare. After a collision, the grant is
 * retried.
 */
export const GATEWAY_NUMBERS = 32;

/** The number of lease IDs that one gateway has for each millisecond. */
export const LEASES_PER_MS = 8;

/** Lease IDs cover the years 2000 to 2248. */
export const FIRST_MS = 946_684_800_000n;
const LAST_MS = (1n << 43n) - 1n;

/** Returns the ID of a lease that expires in the given millisecond. */
export function leaseId(ms: bigint, gateway: number, count: number): bigint {
  const upper = (ms << 8n) | BigInt(gateway * LEASES_PER_MS + count);
  return (upper << 4n) | checksumOf(upper);
}

/** Returns the expiration in a lease ID, or null if no gateway created it. */
export function expirationOf(lease: bigint): UnixNanos | null {
  const ms = lease >> LOW_BITS;
  if (ms < FIRST_MS || ms > LAST_MS || checksumOf(lease >> 4n) !== (lease & 15n)) return null;
  return ms * NANOS_PER_MS + (lease & LOW_MASK);
}

/** Returns the lease ID that an expiration came from. */
export function leaseOf(expiration: UnixNanos): bigint {
  return ((expiration / NANOS_PER_MS) << LOW_BITS) | (expiration % NANOS_PER_MS);
}

/**
 * Returns the ID of a v3 client's lease in the format of the /kv/ API, which is also etcdctl's. Returns undefined for
 * no lease, and for a gateway's lease, which clients see as a TTL.
 */
export function foreignLeaseId(lease: bigint): string | undefined {
  return lease === 0n || expirationOf(lease) !== null ? undefined : lease.toString(16).padStart(16, "0");
}

/** The inverse of `foreignLeaseId`. */
export function parseLeaseId(id: string): bigint {
  return BigInt(`0x${id}`);
}

function checksumOf(upper: bigint): bigint {
  return ((upper * 0x9e3779b9n) >> 20n) & 15n;
}
