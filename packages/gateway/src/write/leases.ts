// Grants the leases for keys with a TTL. Each lease outlives its key slightly: gateways expire keys on time,
// and the lease is the fallback if no gateway is running.

import type { UnixNanos } from "@kv/store";
import type { EtcdClient } from "../etcd/client.ts";
import { ignoreRpcError, RpcError } from "../etcd/errors.ts";
import { FIRST_MS, GATEWAY_NUMBERS, leaseId, LEASES_PER_MS, NANOS_PER_MS } from "./lease-ids.ts";

/** How much longer a lease lasts than its key. */
const LEASE_EXTRA_SECONDS = 2;

/** The most leases remembered as this gateway's own. For any other lease, etcd is queried. */
const REMEMBERED_MAX = 65_536;

/** Grants leases to one gateway. */
export class Leases {
  readonly #client: EtcdClient;
  readonly #now: () => UnixNanos;
  readonly #gateway = Math.floor(Math.random() * GATEWAY_NUMBERS);
  #count = 0;
  /**
   * Maps this gateway's leases, in grant order, to their expiry on the monotonic clock. There are too few
   * gateway numbers to identify the owner from the ID.
   */
  readonly #own = new Map<bigint, number>();

  constructor(client: EtcdClient, now: () => UnixNanos) {
    this.#client = client;
    this.#now = now;
  }

  /** Grants a lease for an expiration. Returns 0n if the key is permanent. */
  async grant(expiration: UnixNanos): Promise<bigint> {
    let ms = expiration / NANOS_PER_MS;
    if (ms < FIRST_MS) return 0n; // the store treats earlier times as permanent
    const leftMs = Number(ms - this.#now() / NANOS_PER_MS);
    const expiresAtMs = performance.now() + leftMs;
    const seconds = Math.max(1, Math.ceil(leftMs / 1_000)) + LEASE_EXTRA_SECONDS;
    for (;;) {
      this.#count = (this.#count + 1) % LEASES_PER_MS;
      const id = leaseId(ms, this.#gateway, this.#count);
      try {
        await this.#client.grantLease(id, seconds);
        this.#remember(id, expiresAtMs);
        return id;
      } catch (error) {
        const isTaken = error instanceof RpcError && error.message.includes("lease already exists");
        if (!isTaken) throw error;
        ms++;
      }
    }
  }

  /**
   * Reports whether a remembered lease of this gateway has expired, without querying etcd. Uses the monotonic
   * clock because the wall clock may have jumped.
   */
  isOwnExpired(lease: bigint): boolean {
    return performance.now() >= (this.#own.get(lease) ?? Number.POSITIVE_INFINITY);
  }

  /** Reports whether a lease's key is due to expire according to etcd's clock. */
  async isExpired(lease: bigint): Promise<boolean> {
    return (await this.#client.leaseTtl(lease)).ttl <= LEASE_EXTRA_SECONDS;
  }

  /** Revokes an unused lease. */
  async release(lease: bigint): Promise<void> {
    await this.#client.revokeLease(lease).catch(ignoreRpcError); // it also expires by itself
  }

  #remember(id: bigint, expiresAtMs: number): void {
    this.#own.set(id, expiresAtMs);
    if (this.#own.size <= REMEMBERED_MAX) return;
    const [oldest = id] = this.#own.keys();
    this.#own.delete(oldest);
  }
}
