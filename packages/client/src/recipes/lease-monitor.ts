// Checks that the recipes' keys on a lease still exist, which renewing the lease does not show. One heartbeat
// reads them all in batches, three times per TTL.

import type { ClientCore } from "../client-core.ts";
import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import type { Lease } from "../kv/lease.ts";
import type { TxnResult } from "../kv/txn.ts";
import type { Node } from "../schemas.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { isRetryable } from "../transport/retry.ts";
import { KeepAlive } from "./keep-alive.ts";

/** A key in a {@link LeaseMonitor}. */
export interface MonitoredKey {
  readonly key: string;
  /** Throws if `node`, as read at `etcdIndex`, is not the holder's key. */
  readonly verify: (node: Node | null, etcdIndex: number, limits: RequestOptions) => Promise<void>;
  /** Called if the key is gone, or with null if it could not be checked in time. */
  readonly onLost: (cause: unknown) => void;
}

/** The server's limit on the reads of a transaction. */
export const BATCH_KEYS = 128;

/** Clients that share a lease need separate monitors, because their prefixes and permissions can differ. */
const monitors = new WeakMap<Lease, Map<ClientCore, LeaseMonitor>>();

/** Monitors the keys that one client holds on one lease. It stops when the last key is removed. */
export class LeaseMonitor {
  /** Resolves when the first check has finished. A failure is reported to the keys. */
  readonly started: Promise<void>;
  readonly #client: ClientCore;
  readonly #lease: Lease;
  readonly #keys = new Set<MonitoredKey>();
  /** The keys without read permission, each of which would fail its whole batch. */
  readonly #unreadable = new WeakSet<MonitoredKey>();
  readonly #stopped = new AbortController();
  #keepAlive: KeepAlive | null = null;

  private constructor(client: ClientCore, lease: Lease, first: MonitoredKey) {
    this.#client = client;
    this.#lease = lease;
    this.#keys.add(first);
    this.started = this.#start().catch((error: unknown) => this.#loseAll(error));
  }

  /** Adds a key that was just written, and returns its monitor. */
  static add(client: ClientCore, lease: Lease, key: MonitoredKey): LeaseMonitor {
    const byClient = monitors.get(lease) ?? new Map<ClientCore, LeaseMonitor>();
    byClient.get(client)?.checkDeadline();
    const monitor = byClient.get(client) ?? new LeaseMonitor(client, lease, key);
    monitor.#keys.add(key);
    monitors.set(lease, byClient.set(client, monitor));
    return monitor;
  }

  /** Stops checking a key. Idempotent. */
  remove(key: MonitoredKey): void {
    if (!this.#keys.delete(key) || this.#keys.size > 0) return;
    monitors.get(this.#lease)?.delete(this.#client);
    this.#stopped.abort();
    void this.#keepAlive?.stop();
  }

  /** Reports all keys as lost if the deadline has passed, even if its timer has not fired yet. */
  checkDeadline(): void {
    void this.#keepAlive?.lost.aborted;
  }

  async #start(): Promise<void> {
    const { id, ttl } = this.#lease;
    const refresh = (limits: RequestOptions): Promise<void> => this.#checkAll(limits);
    const heartbeat = { name: `lease ${id}`, ttl, refresh, remove: () => Promise.resolve() };
    this.#keepAlive = await KeepAlive.start(this.#client, heartbeat, this.#stopped.signal);
    if (this.#stopped.signal.aborted) return this.#keepAlive.stop();
    const { lost } = this.#keepAlive;
    lost.throwIfAborted();
    lost.addEventListener("abort", () => this.#loseAll(lost.reason));
  }

  async #checkAll(limits: RequestOptions): Promise<void> {
    const keys = [...this.#keys];
    const batches = keys.filter((key) => this.#unreadable.has(key)).map((key) => [key]);
    const readable = keys.filter((key) => !this.#unreadable.has(key));
    while (readable.length > 0) batches.push(readable.splice(0, BATCH_KEYS));
    await Promise.all(batches.map((batch) => this.#check(batch, limits)));
  }

  /** Checks a batch. If the server rejects it, checks each key separately. Throws only during an outage. */
  async #check(batch: readonly MonitoredKey[], limits: RequestOptions): Promise<void> {
    let checkKey: (key: MonitoredKey, position: number) => Promise<void>;
    try {
      const { index, reads } = await this.#read(batch, limits);
      checkKey = (key, position) => key.verify(reads[position] ?? null, index, limits);
    } catch (error) {
      if (isInconclusive(error, limits)) throw error;
      if (batch.length > 1) checkKey = (key) => this.#check([key], limits);
      else if (isCode(error, EtcdErrorCode.Unauthorized)) checkKey = (key) => this.#probe(key, limits);
      else checkKey = () => Promise.reject(error);
    }
    const checks = batch.map(async (key, position) => {
      try {
        if (this.#keys.has(key)) await checkKey(key, position);
      } catch (error) {
        if (isInconclusive(error, limits)) throw error;
        if (this.#keys.has(key)) key.onLost(error);
      }
    });
    await Promise.all(checks);
  }

  #read(batch: readonly MonitoredKey[], limits: RequestOptions): Promise<TxnResult> {
    const txn = this.#client.txn();
    for (const { key } of batch) txn.get(key);
    return txn.commit({ ...limits, stale: false }).catch(rethrowAsOutage);
  }

  /** Throws if the key is missing. A comparison that cannot match shows that without read permission. */
  async #probe(monitored: MonitoredKey, limits: RequestOptions): Promise<void> {
    this.#unreadable.add(monitored);
    const options = { prevIndex: Number.MAX_SAFE_INTEGER, idempotent: true, ...limits };
    try {
      await this.#client.keys.compareAndDelete(monitored.key, options);
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.CompareFailed)) throw error;
    }
  }

  #loseAll(error: unknown): void {
    for (const key of this.#keys) key.onLost(error instanceof ClientError ? error.cause : error);
  }
}

function isInconclusive(error: unknown, { signal }: RequestOptions): boolean {
  return isRetryable(error) || signal?.aborted === true;
}

/**
 * Rethrows an error of a cluster that has granted a lease. A missing feature becomes retryable, because it comes
 * from a proxy without a backend or from a lagging member.
 */
export function rethrowAsOutage(cause: unknown): never {
  if (!isCode(cause, EtcdErrorCode.NotImplemented, EtcdErrorCode.FeatureLevelTooLow)) throw cause;
  throw new ClientError("E_UNREACHABLE", cause.etcdCause, { cause, attempts: cause.attempts });
}
