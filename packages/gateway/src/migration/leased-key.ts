// A key that exists only while its owner renews its lease, so that a lock is released soon after the process
// is killed.

import type { EtcdClient } from "../etcd/client.ts";
import type { Compare } from "../etcd/messages.ts";
import { absent, put } from "../etcd/txn.ts";
import { randomLease } from "../registry-entry.ts";

const RENEW_INTERVAL_MS = 1_000;

/** Deletes the key when it is disposed. */
export class LeasedKey implements AsyncDisposable {
  /** A compare that holds only while this key exists. */
  readonly ownership: Compare;
  /** The key's create revision. */
  readonly revision: number;
  readonly #release: () => Promise<void>;

  private constructor(key: Uint8Array, revision: number, release: () => Promise<void>) {
    this.ownership = { key, end: null, target: "create", result: "=", revision };
    this.revision = revision;
    this.#release = release;
  }

  /**
   * Creates the key with a TTL of `seconds`. Returns null if it already exists.
   *
   * @throws {RpcError}
   */
  static async write(client: EtcdClient, key: Uint8Array, seconds: number): Promise<LeasedKey | null> {
    const lease = randomLease();
    await client.grantLease(lease, seconds);
    // Start renewing now, because the write may wait on etcd's disk for longer than the TTL. A failed renewal
    // surfaces through the `ownership` compare.
    const renewals = setInterval(
      () => void client.keepLeaseAlive(lease).catch(() => false),
      RENEW_INTERVAL_MS,
    );
    const release = (): Promise<void> => {
      clearInterval(renewals);
      return client.revokeLease(lease);
    };
    try {
      const { succeeded, header } = await client.txn({
        compares: [absent(key)],
        changes: [put(key, Buffer.alloc(0), lease)],
      });
      if (succeeded) return new LeasedKey(key, header.revision, release);
    } catch (error) {
      clearInterval(renewals);
      throw error;
    }
    await release();
    return null;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#release().catch(() => {}); // it also expires by itself
  }
}
