// The leases that hold what expires. Each ends a little later than its key: gateways expire keys on time, and the lease
// is for when none of them runs.

import type { UnixNanos } from "@kv/store";
import type { EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import { GATEWAY_NUMBERS, leaseId, LEASES_PER_MS } from "./lease-ids.ts";

/** How much longer a lease lasts than its key. */
const LEASE_EXTRA_SECONDS = 2;

/** Leases known as own ones; of others etcd is asked whether they are over. */
const REMEMBERED_MAX = 65_536;

const NANOS_PER_MS = 1_000_000n;

/** Earlier instants mean "permanent" to the store: 2000-01-01. */
const EARLIEST_MS = 946_684_800_000n;

/** Grants leases to one gateway. */
export class Leases {
  readonly #client: EtcdClient;
  readonly #now: () => UnixNanos;
  readonly #gateway = Math.floor(Math.random() * GATEWAY_NUMBERS);
  #count = 0;
  /**
   * When each is over by the clock that nobody sets, in the order in which they were made. Numbers of gateways are too few to
   * tell whose a lease is.
   */
  readonly #own = new Map<bigint, number>();

  constructor(client: EtcdClient, now: () => UnixNanos) {
    this.#client = client;
    this.#now = now;
  }

  /** Makes a lease for what expires then; 0n: it never does. */
  async grant(expiration: UnixNanos): Promise<bigint> {
    let ms = expiration / NANOS_PER_MS;
    if (ms < EARLIEST_MS) return 0n;
    const leftMs = Number(ms - this.#now() / NANOS_PER_MS);
    const overAtMs = performance.now() + leftMs;
    const seconds = Math.max(1, Math.ceil(leftMs / 1_000)) + LEASE_EXTRA_SECONDS;
    for (;;) {
      this.#count = (this.#count + 1) % LEASES_PER_MS;
      const id = leaseId(ms, this.#gateway, this.#count);
      try {
        await this.#client.grantLease(id, seconds);
        this.#remember(id, overAtMs);
        return id;
      } catch (error) {
        const isTaken = error instanceof RpcError && error.message.includes("lease already exists");
        if (!isTaken) throw error;
        ms++;
      }
    }
  }

  /**
   * Whether a lease is over that this gateway has made, and not too long ago: nobody else need be asked. That the wall clock
   * says so is not enough, it may have been set since.
   */
  isOwnOver(lease: bigint): boolean {
    return performance.now() >= (this.#own.get(lease) ?? Number.POSITIVE_INFINITY);
  }

  /** Whether a lease is as good as over by etcd's own clock. */
  async isOver(lease: bigint): Promise<boolean> {
    return (await this.#client.leaseTtl(lease)).ttl <= LEASE_EXTRA_SECONDS;
  }

  /** Gives a lease back that holds nothing any more. */
  async release(lease: bigint): Promise<void> {
    try {
      await this.#client.revokeLease(lease);
    } catch (error) {
      // It ends by itself, too.
      if (!(error instanceof RpcError)) throw error;
    }
  }

  #remember(id: bigint, overAtMs: number): void {
    this.#own.set(id, overAtMs);
    if (this.#own.size <= REMEMBERED_MAX) return;
    const [oldest = id] = this.#own.keys();
    this.#own.delete(oldest);
  }
}
