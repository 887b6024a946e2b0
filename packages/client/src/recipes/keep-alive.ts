// The heartbeat for the recipes. It refreshes a lease, or the TTL of a key that this client owns, and signals
// if it is lost.
//
//   refresh ─┬─ success ──► restart the local lease from the send time
//            ├─ slow ──► keep waiting, and send a hedged request that can fail over
//            ├─ transient failure ──► retry with backoff; lost when the local lease expires
//            └─ rejected (key missing or value changed) ──► lost
//
// The server counts the TTL from when it receives the request, which is after the send time. If client and
// server clocks run at the same rate, the local lease therefore expires before the key does.

import { pause } from "../clock.ts";
import type { ClientCore } from "../client-core.ts";
import { ClientError, EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import { fitsUrl } from "../keys.ts";
import { removeListenerLimit } from "../listener-limit.ts";
import type { Node } from "../schemas.ts";
import { markHedged } from "../transport/failover.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { backoffMs, retry, isRetryable } from "../transport/retry.ts";
import { linkSignals } from "../link-signals.ts";
import { lazyAbortController } from "./lazy-abort.ts";
import { keyRefresher } from "./key-refresher.ts";
import { withResolvers } from "../with-resolvers.ts";

/** A key and the value that marks it as owned by this client. */
export interface OwnKey {
  readonly key: string;
  /** The value, which is unique unless the key is meant to be shared. */
  readonly value: string;
  /** The TTL in seconds. */
  readonly ttl: number;
  /**
   * The createdIndex of this client's write. It identifies the owner if other clients may write the same
   * value.
   */
  readonly createdIndex?: number;
  /** @internal The key's last known modifiedIndex. Without it, the first refresh takes two requests. */
  readonly modifiedIndex?: number | undefined;
}

/** The requests that keep a key or a lease alive and remove it. Both must be idempotent. */
export interface Heartbeat {
  /** The key or lease, for error messages. */
  readonly name: string;
  /** The TTL in seconds. */
  readonly ttl: number;
  readonly refresh: (options: RequestOptions) => Promise<void>;
  readonly remove: (options: RequestOptions) => Promise<void>;
}

/** An additional check in each heartbeat, which found the key at `etcdIndex`. If it throws, the heartbeat fails. */
export type Confirm = (etcdIndex: number, options: RequestOptions) => Promise<void>;

/** A key that is kept alive by its own heartbeat or by a lease. */
export type HeldKey = Pick<KeepAlive, "lost" | "stop" | "remove">;

// The local lease as a fraction of the TTL. The margin allows for clock skew between members, which expire
// keys every 500 ms.
const LEASE_FRACTION = 0.8;
const REFRESH_EVERY = 1 / 3;
// The delay and the timeout of a hedged request, as fractions of the TTL. They leave time to try several
// endpoints before the local lease expires.
const HEDGE_AFTER = 1 / 12;
const HEDGE_TIMEOUT = 1 / 6;
// How long to try deleting a key that is presumed lost. An outage must not block the holder's shutdown.
const LOST_REMOVAL_TIMEOUT_MS = 5_000;
// The timeout for cleanup after an abort. Aborting should be quick, and a leftover key expires anyway.
const CLEANUP_TIMEOUT_MS = 1_000;

/** Keeps one key or lease alive. */
export class KeepAlive {
  readonly #client: ClientCore;
  readonly #heartbeat: Heartbeat;
  readonly #lost = lazyAbortController(() => {
    if ((this.#client.clock.monotonicMs?.() ?? 0) >= this.#deadlineMs) this.#lose(null);
  });
  readonly #ended = new AbortController();
  readonly #confirmed = withResolvers<void>();
  readonly #running: Promise<void>;
  /** The refresh rounds that have not succeeded yet, oldest first. The local lease spans at most three. */
  readonly #rounds: AbortController[] = [];
  #cancelLease: () => void;
  #deadlineMs = Infinity;
  #onDeadline: ((deadlineMs: number) => void) | null = null;
  #isRemoved = false;
  #isRemoving = false;
  #isStopped = false;

  private constructor(client: ClientCore, heartbeat: Heartbeat) {
    this.#client = client;
    this.#heartbeat = heartbeat;
    this.#cancelLease = this.#startLease();
    client.closed.addEventListener("abort", this.#onClosed, { once: true });
    this.#running = this.#run();
  }

  /**
   * Starts the heartbeat and resolves after the first successful refresh, which secures the key for a full
   * TTL.
   *
   * @throws {ClientError} E_LOST
   * @throws signal.reason
   */
  static async start(
    client: ClientCore,
    own: OwnKey | Heartbeat,
    signal: AbortSignal | undefined,
  ): Promise<KeepAlive> {
    signal?.throwIfAborted();
    const keepAlive = new KeepAlive(client, "key" in own ? keyHeartbeat(client, own) : own);
    const abort = (): void => keepAlive.#confirmed.reject(signal?.reason);
    signal?.addEventListener("abort", abort, { once: true });
    try {
      await keepAlive.#confirmed.promise;
      return keepAlive;
    } catch (error) {
      await keepAlive.stop();
      throw error;
    } finally {
      signal?.removeEventListener("abort", abort);
    }
  }

  /** A signal that aborts with the ClientError E_LOST once the key may be gone. `stop` does not abort it. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** @internal See {@link Lock.onDeadline}. */
  onDeadline(listener: (deadlineMs: number) => void): void {
    this.#onDeadline = listener;
    if (this.#deadlineMs < Infinity) listener(this.#deadlineMs);
  }

  /** Stops the heartbeat and lets the key expire. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ended.abort();
    this.#endLease();
    await this.#running;
  }

  /**
   * Stops the heartbeat and deletes the key. Resolves when the key is deleted or the lease has expired. It also
   * tries to delete a lost key, which the server may still have. It is safe to call again after a failure.
   *
   * @throws any server error other than one that shows the key is gone
   * @throws signal.reason
   */
  async remove({ signal }: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    if (this.#isRemoved) return;
    const lost = this.#lost.signal;
    if (lost.aborted || this.#isStopped) {
      if (isClosed(lost.reason)) this.#client.closed.throwIfAborted();
      // If the server has reported the key or lease as gone, there is nothing to delete.
      const cause: unknown = lost.reason?.cause;
      if (isGone(cause) || isCode(cause, EtcdErrorCode.LeaseNotFound)) return;
      this.#isRemoved = await removeLost(this.#client, this.#heartbeat.remove, signal);
      return;
    }
    const scope = new AbortController();
    const release = linkSignals(scope, lost, signal);
    this.#ended.abort();
    await this.#running;
    try {
      await retry(this.#client, scope.signal, () => this.#heartbeat.remove({ signal: scope.signal }));
      this.#isRemoved = true;
      this.#endLease();
    } catch (error) {
      // If the key was lost because the client closed, it still exists on the server, so report the failure.
      if (isClosed(lost.reason)) this.#client.closed.throwIfAborted();
      // The lease timer keeps running after a failure, which bounds any later call.
      if (!lost.aborted) throw error;
      await this.remove({ signal });
    } finally {
      release();
    }
  }

  /** Runs `remove`, which returns true if it has deleted the key. A heartbeat that races with it is no loss. */
  async removeWith(remove: () => Promise<boolean>): Promise<boolean> {
    this.#isRemoving = true;
    try {
      if (!(await remove())) return false;
      this.#isRemoved = true;
      await this.stop();
      return true;
    } finally {
      this.#isRemoving = false;
    }
  }

  /** Starts rounds at a fixed rate, so that a slow response does not delay the next refresh. */
  async #run(): Promise<void> {
    const { clock } = this.#client;
    const ttlMs = this.#heartbeat.ttl * 1_000;
    for (let isFirst = true; !this.#ended.signal.aborted; isFirst = false) {
      const round = new AbortController();
      removeListenerLimit(round.signal);
      // The caller waits for the first round, which must fail over sooner than the hedge of a long TTL would.
      if (!isFirst) markHedged(round.signal);
      this.#rounds.push(round);
      const hedge = (): void => void this.#refresh(round, ttlMs * HEDGE_TIMEOUT);
      round.signal.addEventListener("abort", clock.after(ttlMs * HEDGE_AFTER, hedge));
      void this.#refresh(round, 0);
      // The pause rejects when the heartbeat stops, and the loop then exits.
      await pause(clock, ttlMs * REFRESH_EVERY, this.#ended.signal).catch(() => undefined);
    }
    for (const round of this.#rounds.splice(0)) round.abort();
  }

  /** Sends a refresh, and retries it until the round succeeds or the next one starts. Never rejects. */
  async #refresh(round: AbortController, timeoutMs: number): Promise<void> {
    const { clock, random } = this.#client;
    const { signal } = round;
    for (let failures = 1; this.#rounds.at(-1) === round; failures++) {
      const deadlineMs = (clock.monotonicMs?.() ?? Infinity) + this.#leaseMs;
      const cancelLease = this.#startLease();
      try {
        await this.#heartbeat.refresh({ timeoutMs, signal });
        signal.throwIfAborted();
        this.#ended.signal.throwIfAborted();
        this.#cancelLease();
        this.#cancelLease = cancelLease;
        this.#deadlineMs = deadlineMs;
        for (const done of this.#rounds.splice(0, this.#rounds.indexOf(round) + 1)) done.abort();
        this.#confirmed.resolve();
        this.#onDeadline?.(deadlineMs);
        return;
      } catch (error) {
        cancelLease();
        if (signal.aborted || this.#ended.signal.aborted) return;
        if (!isRetryable(error) && !this.#isRemoving) return this.#lose(error);
      }
      await pause(clock, backoffMs(failures, random), signal).catch(() => undefined);
    }
  }

  /**
   * Marks the key as lost when the client closes. Refreshes have stopped, and the lease timer would keep the
   * process alive.
   */
  readonly #onClosed = (): void => this.#lose(this.#client.closed.reason);

  #endLease(): void {
    this.#deadlineMs = Infinity;
    this.#cancelLease();
    this.#client.closed.removeEventListener("abort", this.#onClosed);
  }

  get #leaseMs(): number {
    return this.#heartbeat.ttl * 1_000 * LEASE_FRACTION;
  }

  #startLease(): () => void {
    return this.#client.clock.after(this.#leaseMs, () => this.#lose(null));
  }

  #lose(cause: unknown): void {
    this.#endLease(); // Clear the deadline first, because reading the signal checks it.
    if (this.#lost.signal.aborted) return;
    const error = lostError(this.#heartbeat.name, this.#heartbeat.ttl, cause);
    this.#lost.abort(error);
    this.#ended.abort();
    this.#confirmed.reject(error);
  }
}

/** Returns the E_LOST error for a key or lease. `cause` is null if its deadline has passed. */
export function lostError(name: string, ttl: number, cause: unknown): ClientError {
  const reason = cause instanceof Error ? cause.message : `not refreshed within its TTL of ${ttl} s`;
  return new ClientError("E_LOST", `${name} is lost: ${reason}`, { cause });
}

/** Returns the requests that refresh and delete a key with a TTL. If `verify` throws, the refresh fails. */
export function keyHeartbeat(
  client: ClientCore,
  own: OwnKey,
  verify?: (node: Node, limits: RequestOptions) => Promise<void>,
): Heartbeat {
  const { key, ttl } = own;
  const refreshKey = keyRefresher(client, own);
  const refresh = async (limits: RequestOptions): Promise<void> => {
    const node = await refreshKey(limits);
    // Recipes never write empty values. If the server emptied the key, the next heartbeat's comparison would
    // fail.
    if (node.value !== "") return verify?.(node, limits);
    const message = "the server empties keys that are refreshed: it is older than etcd 2.3.7";
    throw new ClientError("E_BAD_RESPONSE", message);
  };
  return { name: key, ttl, refresh, remove: (limits) => removeOwn(client, own, limits) };
}

/** Tries to delete a key or lease that is presumed lost, and returns whether that succeeded. */
export async function removeLost(
  client: ClientCore,
  remove: Heartbeat["remove"],
  signal?: AbortSignal,
): Promise<boolean> {
  const scope = new AbortController();
  const release = linkSignals(scope, signal);
  const cancel = client.clock.after(LOST_REMOVAL_TIMEOUT_MS, () => scope.abort());
  try {
    await retry(client, scope.signal, () => remove({ signal: scope.signal }));
    return true;
  } catch {
    return false; // The holder's signal has reported the loss, and the key expires without a heartbeat.
  } finally {
    cancel();
    release();
  }
}

/** Runs a best-effort cleanup, limited to {@link CLEANUP_TIMEOUT_MS}. */
export async function tryCleanup(remove: (options: RequestOptions) => Promise<unknown>): Promise<void> {
  try {
    await remove({ signal: AbortSignal.timeout(CLEANUP_TIMEOUT_MS) });
  } catch {
    // The caller is reporting a more important error, and the key expires without a heartbeat.
  }
}

/** Deletes the key if this client still owns it. Succeeds if the key is missing or has another owner. */
export async function removeOwn(
  client: ClientCore,
  own: Pick<OwnKey, "key" | "value" | "createdIndex">,
  options: RequestOptions,
): Promise<void> {
  const { key, value, createdIndex } = own;
  if (createdIndex !== undefined || !fitsUrl(value)) {
    try {
      await removeRead(client, own, options);
      return;
    } catch (error) {
      // A role may have write permission without read permission.
      if (!isCode(error, EtcdErrorCode.Unauthorized) || !fitsUrl(value)) throw error;
    }
  }
  try {
    await client.keys.compareAndDelete(key, { prevValue: value, idempotent: true, ...options });
  } catch (error) {
    if (!isGone(error)) throw error;
  }
}

/**
 * Deletes an owned key whose value is shared or too long for a URL. Compares the value locally, then deletes
 * by index.
 */
async function removeRead(
  client: ClientCore,
  { key, value, createdIndex }: Pick<OwnKey, "key" | "value" | "createdIndex">,
  options: RequestOptions,
): Promise<void> {
  for (;;) {
    const { node } = await readState(client, key, options);
    if (node?.value !== value.toWellFormed()) return; // The server returns well-formed strings.
    if (createdIndex !== undefined && node.createdIndex !== createdIndex) return;
    try {
      await client.keys.compareAndDelete(key, {
        prevIndex: node.modifiedIndex,
        idempotent: true,
        ...options,
      });
      return;
    } catch (error) {
      // A final heartbeat may have changed the index, so read again.
      if (!isGone(error)) throw error;
    }
  }
}

function isClosed(reason: unknown): boolean {
  return (
    reason instanceof ClientError && reason.cause instanceof ClientError && reason.cause.code === "E_CLOSED"
  );
}

/** Returns whether a conditional write failed because the key is missing or has another value. */
export function isGone(error: unknown): boolean {
  return isCode(error, EtcdErrorCode.KeyNotFound, EtcdErrorCode.CompareFailed);
}

/** Returns whether `error` reports a lost key. */
export function isLost(error: unknown): error is ClientError {
  return error instanceof ClientError && error.code === "E_LOST";
}

/**
 * Returns the permanent cause of an E_LOST error, such as a role without write permission. Returns null if
 * the key is gone or the heartbeat timed out, in which case the key can be acquired again.
 */
export function permanentCause({ cause }: ClientError): EtcdError | ClientError | null {
  if (cause instanceof EtcdError) return isGone(cause) ? null : cause;
  return cause instanceof ClientError && cause.code !== "E_CLOSED" ? cause : null;
}

/** @throws {ClientError} E_CONFIG unless `ttl` is a positive integer */
export function checkTtl(ttl: number | undefined): asserts ttl is number {
  if (ttl !== undefined && Number.isInteger(ttl) && ttl >= 1) return;
  throw new ClientError("E_CONFIG", `ttl must be a whole number of seconds, at least 1, got ${ttl}`);
}
