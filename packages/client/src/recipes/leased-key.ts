// A recipe's key that a lease keeps alive, in place of its own heartbeat. lease-monitor.ts checks that it exists.
//
// The key lives as long as the lease, so a failed deletion cannot be left to a TTL. Deletion therefore
// continues in the background until it succeeds or the lease is gone.

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { ClientError, EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import { CONDITIONS, checkOptions, checkSpelling } from "../ignored-options.ts";
import type { Lease } from "../kv/lease.ts";
import type { Txn, TxnResult } from "../kv/txn.ts";
import { linkSignals } from "../link-signals.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { retry } from "../transport/retry.ts";
import { lazyAbortController } from "./lazy-abort.ts";
import type { Node } from "../schemas.ts";
import { RECREATED, forfeit } from "./exclusive-key.ts";
import { finishWrite } from "./finish-write.ts";
import { PendingRegistration } from "./late-write.ts";
import { LeaseMonitor } from "./lease-monitor.ts";
import type { MonitoredKey } from "./lease-monitor.ts";
import { checkTtl, lostError, removeLost, removeOwn, tryCleanup } from "./keep-alive.ts";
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
  checkSpelling("a lock or registration", options, ["lease", "ttl"]);
  checkTtl(ttl);
  return { lease, ttl };
}

const OVERWRITTEN = "the key was deleted or overwritten";

/** The existing key of a lock, which has a unique value. */
interface LockEntry {
  readonly createdIndex: number;
  readonly confirm: Confirm;
}

/** Holds one key under a lease. */
export class LeasedKey implements HeldKey {
  readonly #client: Client;
  readonly #lease: Lease;
  readonly #lost = lazyAbortController(() => this.#lease.ended.aborted || this.#monitor?.checkDeadline());
  readonly #unlink: () => void;
  #own: Omit<OwnKey, "ttl">;
  readonly #monitored: MonitoredKey;
  #monitor: LeaseMonitor | null = null;
  #createdIndex = 0;
  /** The value that an update in progress may have written. */
  #nextValue: string | null = null;

  private constructor(client: Client, lease: Lease, own: Omit<OwnKey, "ttl">, entry?: LockEntry) {
    this.#client = client;
    this.#lease = lease;
    this.#own = own;
    this.#unlink = linkSignals(this.#lost, lease.ended);
    this.#monitored = {
      key: own.key,
      verify: async (node, etcdIndex, limits) => {
        if (entry === undefined) return this.#verifyRegistration(node);
        if (node?.value !== own.value) throw new Error(OVERWRITTEN);
        if (node.createdIndex !== this.#createdIndex) forfeit(client, own, RECREATED);
        await entry.confirm(etcdIndex, limits);
      },
      onLost: (cause) => this.#lost.abort(lostError(own.key, lease.ttl, cause)),
    };
    this.#lost.signal.addEventListener("abort", () => this.#monitor?.remove(this.#monitored));
  }

  /**
   * Writes the key with the lease. With `entry`, it only attaches that existing key.
   *
   * @throws {ClientError} E_LOST if the lease or the required key is gone
   * @throws signal.reason
   */
  static async start(
    client: Client,
    { key, value, lease }: Pick<OwnKey, "key" | "value"> & { lease: Lease },
    { timeoutMs, signal }: RequestOptions,
    entry?: LockEntry,
  ): Promise<LeasedKey> {
    lease.ended.throwIfAborted();
    const txn = client.txn().set(key, value, { lease });
    // If the response is lost, the retry fails this check and the waiter rejoins the line.
    if (entry !== undefined) txn.check({ key, value, createdIndex: entry.createdIndex });
    const scope = new AbortController();
    const release = linkSignals(scope, signal, lease.ended);
    // A lock's write is conditional, so it cannot be applied after the cleanup.
    let pending = entry === undefined ? new PendingRegistration(client, lease, { key, value }) : null;
    let unacknowledged = 0;
    const commit = (): Promise<TxnResult> =>
      finishWrite(scope.signal, async (grace) => {
        unacknowledged++;
        const result = await txn.commit({ idempotent: true, timeoutMs, signal: grace });
        unacknowledged--;
        return result;
      });
    const held = new LeasedKey(client, lease, { key, value }, entry);
    try {
      const createdIndex = (await retry(client, scope.signal, commit)).writes[0]?.modifiedIndex ?? null;
      pending?.end();
      pending = null;
      if (createdIndex === null) throw new ClientError("E_LOST", `${key} is lost: the key no longer exists`);
      // Another process may register the same value, so only the index identifies this write.
      if (entry === undefined) held.#own = { key, value, createdIndex };
      held.#createdIndex = createdIndex;
      held.lost.throwIfAborted();
      held.#monitor = LeaseMonitor.add(client, lease, held.#monitored);
      await pause(client.clock, Infinity, scope.signal, held.#monitor.started);
      held.lost.throwIfAborted();
      return held;
    } catch (cause) {
      held.#unlink();
      // After a rejection nothing was written, and a key with the same value belongs to another process.
      if (cause instanceof EtcdError && !scope.signal.aborted) pending?.end();
      else if (pending !== null) await pending.undo(unacknowledged > 0);
      else await tryCleanup((limits) => held.remove(limits));
      if (!isCode(cause, EtcdErrorCode.LeaseNotFound)) throw cause;
      throw new ClientError("E_LOST", `lease ${lease.id} is lost: ${cause.message}`, { cause });
    } finally {
      release();
    }
  }

  /** The key's createdIndex after `start`. Attaching a key to a lease resets it. */
  get createdIndex(): number {
    return this.#createdIndex;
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
    this.#monitor?.remove(this.#monitored);
    const removed = this.#remove();
    await pause(this.#client.clock, Infinity, signal ?? [], removed);
    await removed;
  }

  /** Replaces the value if this holder still owns the key. Otherwise marks the key as lost and throws E_LOST. */
  async update(value: string, options: RequestOptions): Promise<void> {
    const { key } = this.#own;
    this.#nextValue = value;
    for (let expected: string | null = this.#own.value; expected !== null;) {
      const txn: Txn = this.#client.txn().check({ key, value: expected }).get(key);
      txn.set(key, value, { lease: this.#lease });
      const {
        ok,
        index,
        reads: [node],
      } = await retry(this.#client, options.signal, () => txn.commit({ ...options, idempotent: true }));
      expected = null;
      // The check also fails if an attempt with a lost response has written the value.
      if (ok) this.#own = { key, value, createdIndex: index };
      else if (node?.value?.toWellFormed() === value.toWellFormed())
        this.#own = { key, value, createdIndex: node.createdIndex };
      else if (node?.lease === this.#lease.id) expected = node.value;
      else this.#monitored.onLost(new Error(OVERWRITTEN));
    }
    this.#nextValue = null;
    this.lost.throwIfAborted();
  }

  /** Accepts any value on this lease, which the owner has written, and the same value from a successor. */
  #verifyRegistration(node: Node | null): void {
    if (node?.lease === this.#lease.id || node?.value?.toWellFormed() === this.#own.value.toWellFormed())
      return;
    throw new Error(OVERWRITTEN);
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
