// A recipe's key that a lease keeps alive, in place of its own heartbeat.
//
// The key lives as long as the lease, so a failed deletion cannot be left to a TTL. Deletion therefore
// continues in the background until it succeeds or the lease is gone.

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { ClientError, EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import type { Lease } from "../kv/lease.ts";
import type { TxnResult } from "../kv/txn.ts";
import { linkSignals } from "../link-signals.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { retry } from "../transport/retry.ts";
import { checkTtl, removeOwn } from "./keep-alive.ts";
import type { HeldKey, OwnKey } from "./keep-alive.ts";

/** A recipe's options with a lease in place of `ttl`. The lease's renewals then keep the recipe's key alive. */
export type WithLease<Options> = Omit<Options, "ttl"> & {
  /** The lease that owns the key. If it is lost or revoked, the recipe's `signal` aborts with E_LOST. */
  readonly lease: Lease;
  /** Not allowed, because the lease's TTL applies. */
  readonly ttl?: never;
};

/**
 * Returns the lease of a recipe's options, if any, and the TTL that applies.
 *
 * @throws {ClientError} E_CONFIG
 */
export function lifetimeOf(options: { readonly ttl?: number; readonly lease?: Lease }): {
  readonly lease: Lease | null;
  readonly ttl: number;
} {
  const { lease = null, ttl = lease?.ttl } = options;
  checkTtl(ttl);
  return { lease, ttl };
}

/** Holds one key under a lease. */
export class LeasedKey implements HeldKey {
  readonly #client: Client;
  readonly #lease: Lease;
  readonly #lost = new AbortController();
  readonly #unlink: () => void;
  #own: Omit<OwnKey, "ttl">;

  private constructor(client: Client, lease: Lease, own: Omit<OwnKey, "ttl">) {
    this.#client = client;
    this.#lease = lease;
    this.#own = own;
    this.#unlink = linkSignals(this.#lost, lease.ended);
  }

  /**
   * Writes the key with the lease. With `mustExist`, it only attaches a key that already has this value.
   *
   * @throws {ClientError} E_LOST if the lease or the required key is gone
   * @throws signal.reason
   */
  static async start(
    client: Client,
    { key, value, lease, mustExist }: Pick<OwnKey, "key" | "value"> & { lease: Lease; mustExist: boolean },
    { timeoutMs, signal }: RequestOptions,
  ): Promise<LeasedKey> {
    lease.ended.throwIfAborted();
    const txn = client.txn().set(key, value, { lease });
    if (mustExist) txn.check({ key, value });
    const scope = new AbortController();
    const release = linkSignals(scope, signal, lease.ended);
    const commit = (): Promise<TxnResult> =>
      txn.commit({ idempotent: true, timeoutMs, signal: scope.signal });
    const held = new LeasedKey(client, lease, { key, value });
    try {
      const createdIndex = (await retry(client, scope.signal, commit)).writes[0]?.modifiedIndex ?? null;
      if (createdIndex === null) throw new ClientError("E_LOST", `${key} is lost: the key no longer exists`);
      // Another process may register the same value, so only the index identifies this write.
      if (!mustExist) held.#own = { key, value, createdIndex };
      return held;
    } catch (cause) {
      // After a rejection nothing was written, and a key with the same value belongs to another process.
      if (cause instanceof EtcdError) held.#unlink();
      else await held.stop();
      if (!isCode(cause, EtcdErrorCode.LeaseNotFound)) throw cause;
      throw new ClientError("E_LOST", `lease ${lease.id} is lost: ${cause.message}`, { cause });
    } finally {
      release();
    }
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Starts deleting the key, because it would not expire. The caller is already reporting another error. */
  stop(): Promise<void> {
    this.remove().catch(() => undefined);
    return Promise.resolve();
  }

  async remove({ signal }: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    this.#unlink();
    const removed = this.#remove();
    await pause(this.#client.clock, Infinity, signal ?? [], removed);
    await removed;
  }

  async #remove(): Promise<void> {
    const { ended } = this.#lease;
    try {
      await retry(this.#client, ended, () => removeOwn(this.#client, this.#own, { signal: ended }));
    } catch (error) {
      this.#client.closed.throwIfAborted();
      if (!ended.aborted) throw error;
    }
  }
}
