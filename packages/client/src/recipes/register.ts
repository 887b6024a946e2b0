// Service registration: a key that exists while its process runs, and for up to one TTL afterwards.
//
//   set key=value ttl ──► refresh, refresh, … ──► key expired (outage longer than the TTL): recreate it
//                                            └──► another client's value: stop with E_TAKEN

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import { CONDITIONS, LIMITS, checkOptions } from "../ignored-options.ts";
import type { KeyResult } from "../keys.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { backoffMs, isOverLimit, retry } from "../transport/retry.ts";
import type { Node } from "../schemas.ts";
import { KeepAlive, tryCleanup, isGone, isLost, removeOwn } from "./keep-alive.ts";
import { removeListenerLimit } from "../listener-limit.ts";
import { finishWrite } from "./finish-write.ts";
import { keyRefresher } from "./key-refresher.ts";
import { lazyAbortController } from "./lazy-abort.ts";
import { linkSignals } from "../link-signals.ts";
import { cleanKey } from "../percent-encoding.ts";
import type { HeldKey, OwnKey } from "./keep-alive.ts";
import { LeasedKey, lifetimeOf } from "./leased-key.ts";
import type { WithLease } from "./leased-key.ts";

/** How many times the key may be lost before its first heartbeat succeeds. */
const MAX_START_ATTEMPTS = 3;

/** Matches the interval at which the leader deletes expired keys. */
const POLL_INTERVAL_MS = 500;

/** A key with at most this many seconds left is assumed to have no heartbeat. */
const LAST_SECONDS = 1;

/** Options for {@link register}. */
export interface RegisterOptions {
  /** The number of seconds after which the key expires if its process crashes. An integer of at least 1. */
  readonly ttl: number;
  /**
   * The timeout per write and endpoint. 0 disables it. Default: the client's. It does not apply to heartbeats.
   */
  readonly timeoutMs?: number | undefined;
  /** Cancels the initial registration. */
  readonly signal?: AbortSignal | undefined;
}

/** A registered service instance. Closing it deletes the key. */
export class Registration implements AsyncDisposable {
  /** The key that was passed to {@link register}. */
  readonly key: string;
  /** The value that was passed to {@link register}, or to the last successful {@link update}. */
  readonly value: string;
  readonly #client: Client;
  readonly #timeoutMs: number | undefined;
  readonly #taken = lazyAbortController(() => this.#keepAlive.lost.aborted);
  readonly #closed = new AbortController();
  /** The last queued write. Updates and recreations run one at a time. */
  #running: Promise<unknown> = Promise.resolve();
  /** The index of the last acknowledged update, or 0. */
  #updatedIndex = 0;
  #own: OwnKey;
  #keepAlive: HeldKey;

  /** Use {@link register} to create a registration. */
  constructor(client: Client, own: OwnKey, keepAlive: HeldKey, timeoutMs: number | undefined) {
    this.#client = client;
    this.key = own.key;
    this.value = own.value;
    this.#own = own;
    this.#timeoutMs = timeoutMs;
    this.#keepAlive = keepAlive;
    // A leased key is never recreated.
    if (keepAlive instanceof LeasedKey) linkSignals(this.#taken, keepAlive.lost);
    else this.#recreateOnLoss();
  }

  /**
   * A signal that aborts if the registration fails, with the ClientError E_TAKEN or with the server's error. With
   * a lease, it aborts with E_LOST if the lease or the key is lost.
   */
  get signal(): AbortSignal {
    return this.#taken.signal;
  }

  /**
   * Replaces the value without deregistering. Updates apply in call order and are retried through outages.
   *
   * @throws {EtcdError} if the server rejects the write, in which case the previous value stays registered
   * @throws {ClientError} E_CONFIG, E_CLOSED, or the reason why the registration failed
   * @throws signal.reason, in which case the update continues in the background
   */
  async update(value: string, options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    checkOptions("Registration.update", options, CONDITIONS, LIMITS);
    const { signal } = options;
    if (value === "") throw new ClientError("E_CONFIG", "a registration needs a value");
    signal?.throwIfAborted();
    const updated = this.#enqueue(async (limits) => {
      if (this.#keepAlive instanceof LeasedKey) await this.#keepAlive.update(value, limits);
      else await this.#swap(value, limits);
      Object.assign(this, { value }); // The property is read-only for callers.
    });
    await pause(this.#client.clock, Infinity, signal ?? [], updated);
    await updated;
  }

  /**
   * Stops the heartbeat and deletes the key. Idempotent.
   *
   * The key is kept if its value has changed, or if another process has since registered the same value, as
   * in a zero-downtime restart.
   *
   * @throws signal.reason, in which case the key expires with its TTL
   * @throws {EtcdError} if the server rejects the deletion
   */
  async close(options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    this.#closed.abort(new ClientError("E_CLOSED", "the registration is closed"));
    await this.#running;
    await this.#keepAlive.remove(options);
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #enqueue(write: (options: RequestOptions) => Promise<void>): Promise<void> {
    const result = this.#running.then(async () => {
      const scope = new AbortController();
      const release = linkSignals(scope, this.#closed.signal, this.signal);
      try {
        scope.signal.throwIfAborted();
        await write({ timeoutMs: this.#timeoutMs, signal: scope.signal });
      } finally {
        release();
      }
    });
    this.#running = result.catch(() => undefined); // `update` or `signal` reports the error.
    return result;
  }

  #recreateOnLoss(): void {
    const held = this.#keepAlive;
    const recreate = (): void =>
      void this.#enqueue(async (options) => {
        if (held === this.#keepAlive) await this.#restart(this.#own, null, options);
      });
    if (held.lost.aborted) recreate();
    else held.lost.addEventListener("abort", recreate, { once: true });
  }

  /** Replaces the value of a key with a TTL. The previous heartbeat runs until the write is acknowledged. */
  async #swap(value: string, options: RequestOptions): Promise<void> {
    const { key, ttl, value: prevValue } = this.#own;
    const own = { key, value, ttl };
    const swap = { ttl, prevValue, idempotent: true, ...options };
    let written: OwnKey | null = null;
    try {
      const { node } = await retry(this.#client, options.signal, () =>
        finishWrite(options.signal, (signal) => this.#client.keys.set(key, value, { ...swap, signal })),
      );
      written = writtenAs(own, node);
      this.#updatedIndex = node.modifiedIndex;
    } catch (error) {
      if (this.#closed.signal.aborted) await tryCleanup((limit) => removeOwn(this.#client, own, limit));
      if (!isGone(error)) throw error;
    }
    await this.#keepAlive.stop();
    await this.#restart(own, written, options);
  }

  /** Starts a new heartbeat, after recreating the key unless it was just `written`. */
  async #restart(own: OwnKey, written: OwnKey | null, options: RequestOptions): Promise<void> {
    const client = this.#client;
    const closed = this.#closed.signal;
    try {
      let held = written === null ? null : await startAgain(client, written, closed);
      while (held === null) {
        const created = await createWithinLimits(client, own, options, this.#updatedIndex);
        held = await startAgain(client, created, closed);
      }
      this.#own = own;
      this.#keepAlive = held;
      this.#recreateOnLoss();
    } catch (error) {
      if (!closed.aborted) this.#taken.abort(error);
      // The key may have been recreated without a heartbeat yet, so `close` would not delete it.
      else await tryCleanup((limit) => removeOwn(client, own, limit));
      throw error;
    }
  }
}

/**
 * Sets `key` to `value`, overwriting any existing value, and keeps the key alive with a heartbeat. If the key
 * expires during an outage, it is recreated. With a lease, the key has no heartbeat of its own and is not
 * recreated.
 *
 * Use a unique key for each process. The write is retried if its response is lost, and the first attempt can
 * be applied late, even after `close`. It would then overwrite a successor's value or restore the key for one
 * TTL.
 *
 * @throws {EtcdError} if the server rejects the write
 * @throws {ClientError} E_CONFIG or E_CLOSED; E_LOST or E_TAKEN if the key is overwritten immediately; E_LOST
 *   if the cluster is too slow for the TTL
 * @throws signal.reason
 */
export async function register(
  client: Client,
  key: string,
  value: string,
  { timeoutMs, signal, ...lifetime }: RegisterOptions | WithLease<RegisterOptions>,
): Promise<Registration> {
  const { lease, ttl } = lifetimeOf(lifetime);
  if (value === "") throw new ClientError("E_CONFIG", "a registration needs a value");
  if (/\/_[^/]*$/.test(cleanKey(key)))
    // oxlint-disable-next-line no-console -- the client has no logger
    console.warn(
      `registration ${JSON.stringify(key)} is hidden from listings and watches: its name starts with "_"`,
    );
  removeListenerLimit(signal); // A process may register all its services with one shutdown signal.
  const own = { key, value, ttl };
  signal?.throwIfAborted(); // Check before the cleanup scope: any existing key belongs to another process.
  if (lease !== null) {
    const held = await LeasedKey.start(client, { key, value, lease }, { timeoutMs, signal });
    return new Registration(client, own, held, timeoutMs);
  }
  try {
    const { node } = await retry(client, signal, () =>
      finishWrite(signal, (grace) =>
        client.keys.set(key, value, { ttl, idempotent: true, timeoutMs, signal: grace }),
      ),
    );
    const written = writtenAs(own, node);
    return new Registration(client, own, await startFirst(client, written, { timeoutMs, signal }), timeoutMs);
  } catch (error) {
    // Delete the key so that clients are not routed to a service that cancelled its registration.
    if (signal?.aborted === true) await tryCleanup((limit) => removeOwn(client, own, limit));
    throw error;
  }
}

/**
 * Starts the first heartbeat, recreating the key after an outage or if it has already expired. That happens
 * when the write waits for a leader, because the TTL counts from when a server received it. Attempts are
 * limited: if writes succeed but heartbeats never do, the cluster is too slow for the TTL and the caller
 * needs to know.
 */
async function startFirst(client: Client, own: OwnKey, options: RequestOptions): Promise<KeepAlive> {
  let written = own;
  for (let attempt = 1; ; attempt++) {
    try {
      return await KeepAlive.start(client, written, options.signal);
    } catch (error) {
      client.closed.throwIfAborted();
      if (!isLost(error) || attempt === MAX_START_ATTEMPTS) throw error;
      if (error.cause !== null && !isCode(error.cause, EtcdErrorCode.KeyNotFound)) throw error;
    }
    written = await createAgain(client, own, options);
  }
}

/** Waits for capacity in a full store or quota, because a registration must return without its owner's help. */
async function createWithinLimits(
  client: Client,
  own: OwnKey,
  options: RequestOptions,
  updatedIndex: number,
): Promise<OwnKey> {
  const ended = options.signal === undefined ? client.closed : [options.signal, client.closed];
  for (let failures = 1; ; failures++) {
    try {
      return await createAgain(client, own, options, updatedIndex);
    } catch (error) {
      if (!isOverLimit(error)) throw error;
    }
    await pause(client.clock, backoffMs(failures, client.random), ended);
  }
}

/**
 * Recreates the key and returns the new ownership record. If another client's value is about to expire, this
 * waits for it, because a restore can bring back an expired key until the leader deletes it. If a recovery
 * lost the update at `updatedIndex`, this replaces the older value that it brought back.
 *
 * @throws {ClientError} E_TAKEN
 */
async function createAgain(
  client: Client,
  { key, value, ttl }: OwnKey,
  options: RequestOptions,
  updatedIndex = 0,
): Promise<OwnKey> {
  const { signal } = options;
  const create = (): Promise<KeyResult> =>
    finishWrite(signal, (grace) =>
      client.keys.create(key, value, { ttl, idempotent: true, ...options, signal: grace }),
    );
  let others: Node | null = null;
  for (;;) {
    try {
      const { node } = await retry(client, signal, create);
      return writtenAs({ key, value, ttl }, node);
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.KeyExists)) throw error;
      const node = await retry(client, signal, () => inspectKey(client, { key, value, ttl }, options));
      // If the key is gone again, the heartbeat detects that. If it has this value, a write with a lost
      // response may have created it.
      if (node === null) return { key, value, ttl };
      // The server returns well-formed strings.
      if (node.value === value.toWellFormed()) return writtenAs({ key, value, ttl }, node);
      if (node.modifiedIndex < updatedIndex && updatedIndex < client.recoveryEpoch) {
        const replaced = await replaceNode(client, { key, value, ttl }, node, options);
        if (replaced !== null) return replaced;
        continue;
      }
      const isKept = others !== null && others.expiration !== node.expiration;
      if (isKept || !isExpiring(node)) {
        throw new ClientError("E_TAKEN", `${key} was overwritten by another client`, { cause: error });
      }
      others = node;
    }
    await pause(
      client.clock,
      POLL_INTERVAL_MS,
      signal === undefined ? client.closed : [signal, client.closed],
    );
  }
}

/** Overwrites `previous`. Returns null if the key has changed since it was read. */
async function replaceNode(
  client: Client,
  own: OwnKey,
  previous: Node,
  options: RequestOptions,
): Promise<OwnKey | null> {
  const swap = { ttl: own.ttl, prevIndex: previous.modifiedIndex, idempotent: true, ...options };
  try {
    const { node } = await retry(client, options.signal, () =>
      finishWrite(options.signal, (signal) => client.keys.set(own.key, own.value, { ...swap, signal })),
    );
    return writtenAs(own, node);
  } catch (error) {
    if (isGone(error)) return null;
    throw error;
  }
}

/**
 * Reads the key, or returns null if it is missing. Without read permission, a conditional refresh checks
 * ownership instead.
 *
 * @throws {ClientError} E_TAKEN
 */
async function inspectKey(client: Client, own: OwnKey, options: RequestOptions): Promise<Node | null> {
  const { key } = own;
  try {
    return (await readState(client, key, options)).node;
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.Unauthorized)) throw error;
  }
  try {
    return await keyRefresher(client, own)(options);
  } catch (error) {
    if (isCode(error, EtcdErrorCode.KeyNotFound)) return null;
    if (!isCode(error, EtcdErrorCode.CompareFailed)) throw error;
    throw new ClientError("E_TAKEN", `${key} was overwritten by another client`, { cause: error });
  }
}

function writtenAs(own: OwnKey, { createdIndex, modifiedIndex }: Node): OwnKey {
  return { ...own, createdIndex, modifiedIndex };
}

/** Returns whether a key is about to expire. An already expired key has a `ttl` below 1, or none. */
function isExpiring({ expiration, ttl }: Node): boolean {
  return expiration !== null && (ttl ?? 0) <= LAST_SECONDS;
}

/** Starts a new heartbeat. Returns null if the key is already lost again. */
async function startAgain(client: Client, own: OwnKey, signal: AbortSignal): Promise<KeepAlive | null> {
  try {
    return await KeepAlive.start(client, own, signal);
  } catch (error) {
    if (isLost(error)) return null;
    throw error;
  }
}
