// Deletes the key of a cancelled write that the cluster applies after the caller's own cleanup.
//
// Waiting for the response instead would be worse: kvd drops a delayed write only if its client disconnects, so
// the write could overwrite a successor's key.

import { shared } from "../brand.ts";
import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import type { Clock } from "../clock.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import type { Lease } from "../kv/lease.ts";
import { linkSignals } from "../link-signals.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { retry } from "../transport/retry.ts";
import { isGone, removeOwn, tryCleanup } from "./keep-alive.ts";
import type { OwnKey } from "./keep-alive.ts";
import { rethrowAsOutage } from "./lease-monitor.ts";

/** The pauses before each deletion. They add up to about a minute, a common timeout of proxies. */
const SWEEP_DELAYS_MS = [1_000, 2_000, 4_000, 8_000, 16_000, 32_000];
const SWEEP_TIMEOUT_MS = 10_000;

/** A clock whose timers do not keep the process alive. */
const backgroundClock: Clock = {
  after(delayMs, callback) {
    const timeout = AbortSignal.timeout(delayMs);
    timeout.addEventListener("abort", callback);
    return () => timeout.removeEventListener("abort", callback);
  },
};

/** Calls `remove` several times, unless the client closes or `signal` aborts. Never rejects. */
export async function sweep(
  client: Client,
  remove: (limits: RequestOptions) => Promise<unknown>,
  signal: AbortSignal = client.closed,
): Promise<void> {
  for (const delayMs of SWEEP_DELAYS_MS) {
    try {
      await pause(backgroundClock, delayMs, [client.closed, signal]);
      await remove({ signal: AbortSignal.timeout(SWEEP_TIMEOUT_MS) });
    } catch {
      // The cancelled call has already rejected, so only the next attempt can handle a failure.
      if (client.closed.aborted || signal.aborted) return;
    }
  }
}

const pendingByClient = shared(
  "pendingRegistrations",
  new WeakMap<Client, Map<string, PendingRegistration>>(),
);

/**
 * The unacknowledged write of a leased registration. A later call with the same key, value and lease takes the key
 * over, because the two writes are indistinguishable.
 */
export class PendingRegistration {
  readonly #client: Client;
  readonly #lease: Lease;
  readonly #own: Pick<OwnKey, "key" | "value">;
  readonly #ended = new AbortController();

  constructor(client: Client, lease: Lease, own: Pick<OwnKey, "key" | "value">) {
    this.#client = client;
    this.#lease = lease;
    this.#own = own;
    const id = JSON.stringify([lease.id, own.key, own.value]);
    const pending = pendingByClient.get(client) ?? new Map<string, PendingRegistration>();
    pending.get(id)?.end();
    pendingByClient.set(client, pending.set(id, this));
    this.#ended.signal.addEventListener("abort", () => pending.delete(id));
  }

  /** Stops tracking the write, and cancels its cleanup. Idempotent. */
  end(): void {
    this.#ended.abort();
  }

  /** Deletes the key. That continues in the background during an outage, or if the write may be in flight. */
  async undo(mayBeInFlight: boolean): Promise<void> {
    const client = this.#client;
    const { signal } = this.#ended;
    const release = linkSignals(this.#ended, this.#lease.ended);
    const remove = (): Promise<void> => retry(client, signal, () => this.#remove(signal));
    const removed = remove().catch((error: unknown) => {
      if (!isCode(error, EtcdErrorCode.Unauthorized)) throw error;
      // Without read permission only the value identifies the key, which is too weak for repeated deletions.
      return retry(client, signal, () => removeOwn(client, this.#own, { signal }));
    });
    void Promise.allSettled([removed, mayBeInFlight && sweep(client, remove, signal)]).finally(() => {
      release();
      this.end();
    });
    await tryCleanup((limits) => pause(client.clock, Infinity, limits.signal ?? [], removed));
  }

  async #remove(signal: AbortSignal): Promise<void> {
    const { keys } = this.#client;
    const { key, value } = this.#own;
    const [node] = await keys.getMany([key], { stale: false, signal }).catch(rethrowAsOutage);
    if (node?.lease !== this.#lease.id || node.value?.toWellFormed() !== value.toWellFormed()) return;
    try {
      await keys.compareAndDelete(key, { prevIndex: node.modifiedIndex, idempotent: true, signal });
    } catch (error) {
      if (!isGone(error)) throw error;
    }
  }
}
