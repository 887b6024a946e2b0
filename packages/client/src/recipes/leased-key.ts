// A recipe's key that a lease keeps alive, in place of its own heartbeat. Renewing the lease does not show
// that the key still exists, so the holder also reads the key three times per TTL.
//
// The key lives as long as the lease, so a failed deletion cannot be left to a TTL. Deletion therefore
// continues in the background until it succeeds or the lease is gone.

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { ClientError, EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import { CONDITIONS, checkOptions } from "../ignored-options.ts";
import type { Lease } from "../kv/lease.ts";
import type { TxnResult } from "../kv/txn.ts";
import { linkSignals } from "../link-signals.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { retry } from "../transport/retry.ts";
import { lazyAbortController } from "./lazy-abort.ts";
import { KeepAlive, checkTtl, removeLost, removeOwn } from "./keep-alive.ts";
import type { Confirm, HeldKey, OwnKey } from "./keep-alive.ts";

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
  checkOptions("a lock or registration", options, CONDITIONS, lease === null ? [] : ["ttl"]);
  checkTtl(ttl);
  return { lease, ttl };
}

/** Holds one key under a lease. */
export class LeasedKey implements HeldKey {
  readonly #client: Client;
  readonly #lease: Lease;
  readonly #lost = lazyAbortController(() => this.#lease.ended.aborted || this.#monitor?.lost.aborted);
  readonly #unlink: () => void;
  #own: Omit<OwnKey, "ttl">;
  #monitor: KeepAlive | null = null;
  /** The value that an update in progress may have written. */
  #nextValue: string | null = null;

  private constructor(client: Client, lease: Lease, own: Omit<OwnKey, "ttl">) {
    this.#client = client;
    this.#lease = lease;
    this.#own = own;
    this.#unlink = linkSignals(this.#lost, lease.ended);
    this.#lost.signal.addEventListener("abort", () => void this.#monitor?.stop());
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
    confirm?: Confirm,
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
      const refresh = (limits: RequestOptions): Promise<void> => held.#verify(limits, confirm);
      const monitor = { name: key, ttl: lease.ttl, refresh, remove: () => held.#remove() };
      held.#monitor = await KeepAlive.start(client, monitor, scope.signal);
      linkSignals(held.#lost, held.#monitor.lost);
      lease.ended.throwIfAborted();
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
    await this.#monitor?.stop();
    const removed = this.#remove();
    await pause(this.#client.clock, Infinity, signal ?? [], removed);
    await removed;
  }

  /** Replaces the value if this holder still owns the key. Otherwise marks the key as lost and throws E_LOST. */
  async update(value: string, options: RequestOptions): Promise<void> {
    const { key } = this.#own;
    const txn = this.#client.txn().check({ key, value: this.#own.value }).get(key);
    txn.set(key, value, { lease: this.#lease });
    this.#nextValue = value;
    const { ok, index, reads } = await retry(this.#client, options.signal, () =>
      txn.commit({ ...options, idempotent: true }),
    );
    // The check also fails if an attempt with a lost response has written the value.
    if (ok) this.#own = { key, value, createdIndex: index };
    else if (reads[0]?.value?.toWellFormed() === value.toWellFormed())
      this.#own = { key, value, createdIndex: reads[0].createdIndex };
    else this.#lost.abort(new ClientError("E_LOST", `${key} is lost: the key was deleted or overwritten`));
    this.#nextValue = null;
    this.lost.throwIfAborted();
  }

  /** Throws if the key was deleted or overwritten. */
  async #verify(limits: RequestOptions, confirm: Confirm | undefined): Promise<void> {
    const own = this.#own;
    const { keys } = this.#client;
    try {
      const read = this.#client.txn().get(own.key);
      const { index, reads } = await read.commit({ ...limits, stale: false }).catch(rethrowAsOutage);
      const values = [own.value.toWellFormed(), this.#nextValue?.toWellFormed()];
      // If an update completed during the read, it has verified ownership.
      if (own !== this.#own) return;
      if (values.includes(reads[0]?.value?.toWellFormed() ?? "")) return await confirm?.(index, limits);
      throw new Error("the key was deleted or overwritten");
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.Unauthorized)) throw error;
    }
    try {
      // Without read permission, a comparison that cannot match still shows whether the key exists.
      await keys.compareAndDelete(own.key, {
        prevIndex: Number.MAX_SAFE_INTEGER,
        idempotent: true,
        ...limits,
      });
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.CompareFailed)) throw error;
    }
  }

  async #remove(): Promise<void> {
    const { ended, signal: lost } = this.#lease;
    const remove = async (limits: RequestOptions): Promise<void> => {
      await removeOwn(this.#client, this.#own, limits);
      if (this.#nextValue !== null)
        await removeOwn(this.#client, { key: this.#own.key, value: this.#nextValue }, limits);
    };
    try {
      await retry(this.#client, ended, () => remove({ signal: ended }));
    } catch (error) {
      this.#client.closed.throwIfAborted();
      if (!ended.aborted) throw error;
      if (lost.aborted) await removeLost(this.#client, remove);
    }
  }
}

/**
 * Rethrows an error of a cluster that has granted a lease. A missing feature becomes retryable, because it comes
 * from a proxy without a backend or from a lagging member.
 */
export function rethrowAsOutage(cause: unknown): never {
  if (!isCode(cause, EtcdErrorCode.NotImplemented, EtcdErrorCode.FeatureLevelTooLow)) throw cause;
  throw new ClientError("E_UNREACHABLE", cause.etcdCause, { cause, attempts: cause.attempts });
}
