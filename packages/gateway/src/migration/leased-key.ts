// A key that exists as long as its writer lives: what it stands for ends soon after a process that was killed.

import type { EtcdClient } from "../etcd/client.ts";
import type { Compare } from "../etcd/messages.ts";
import { randomLease } from "../registry-entry.ts";

const RENEW_INTERVAL_MS = 1_000;

/** Removed when disposed of. */
export class LeasedKey implements AsyncDisposable {
  /** What changes demand that are to happen only while it exists. */
  readonly stands: Compare;
  /** When it was written. */
  readonly revision: number;
  readonly #client: EtcdClient;
  readonly #lease: bigint;
  readonly #renewals: NodeJS.Timeout;

  private constructor(
    client: EtcdClient,
    key: Uint8Array,
    lease: bigint,
    revision: number,
    renewals: NodeJS.Timeout,
  ) {
    this.stands = { key, end: null, target: "create", result: "=", revision };
    this.revision = revision;
    this.#client = client;
    this.#lease = lease;
    this.#renewals = renewals;
  }

  /** Writes the key; null: it exists already. `seconds`: how long it outlives its writer. @throws {RpcError} */
  static async write(client: EtcdClient, key: Uint8Array, seconds: number): Promise<LeasedKey | null> {
    const lease = randomLease();
    await client.grantLease(lease, seconds);
    // From now on: the write may wait for etcd's disk longer than the lease lasts. What fails here is noticed by the changes.
    const renewals = setInterval(
      () => void client.keepLeaseAlive(lease).catch(() => false),
      RENEW_INTERVAL_MS,
    );
    try {
      const { succeeded, header } = await client.txn({
        compares: [{ key, end: null, target: "create", result: "=", revision: 0 }],
        changes: [{ key, value: Buffer.alloc(0), lease }],
      });
      if (succeeded) return new LeasedKey(client, key, lease, header.revision, renewals);
    } catch (error) {
      clearInterval(renewals);
      throw error;
    }
    clearInterval(renewals);
    await client.revokeLease(lease);
    return null;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#renewals);
    await this.#client.revokeLease(this.#lease).catch(() => {}); // it ends by itself
  }
}
