// A fair distributed lock. Each waiter creates an in-order key with a TTL, and the lowest key holds the lock.
//
//   POST directory ──► own key ──► lowest? ─ yes ─► held until released or not refreshed in time
//                                     │ no
//                                     └─► watch the preceding key, and check again when it changes
//
// Mutual exclusion holds because the creation index totally orders the keys, and a new key never sorts before
// an existing one. A client that sees its key as the lowest in a quorum read therefore holds the lock until
// that key is deleted. The same order makes the creation index a fencing token, which increases with each
// holder. A recreated key would break that order, so its owner treats it as lost (exclusive-key.ts).
//
// A disaster recovery can bring a lower key back unchanged, so a holder checks its position again after one.
// A waiter rejoins the queue after one, because a restored key's token can be lower than an earlier holder's.
//
// With a lease, the key is still created with a TTL and attached afterwards. A create request that is applied
// late then leaves a key that expires, instead of one that blocks the lock for as long as the lease lives.

import { pause } from "../clock.ts";
import type { Client } from "../client.ts";
import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import type { KeyResult } from "../keys.ts";
import type { KeyState } from "../follow.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { backoffMs, retry, isRetryable } from "../transport/retry.ts";
import type { Node } from "../schemas.ts";
import { KeepAlive, tryCleanup, isLost, permanentCause, removeOwn } from "./keep-alive.ts";
import type { Confirm, HeldKey, OwnKey } from "./keep-alive.ts";
import { LeasedKey, lifetimeOf } from "./leased-key.ts";
import type { WithLease } from "./leased-key.ts";
import type { TxnCheck } from "../kv/txn.ts";
import { nextChange } from "./next-change.ts";
import { linkSignals } from "../link-signals.ts";
import { inDirectory, withGrantHint } from "../directory-access.ts";
import { removeListenerLimit } from "../listener-limit.ts";
import { RECREATED, exclusiveHeartbeat, forfeit } from "./exclusive-key.ts";
import { finishWrite, isOutcomeUnknown } from "./finish-write.ts";
import { sweep } from "./late-write.ts";
import { expireOrphans } from "./orphaned-key.ts";
import { maySpanRecovery, recoveryDetector } from "./recovery-detector.ts";
import { randomUuid } from "./uuid.ts";

/** Options for {@link lock}. */
export interface LockOptions {
  /**
   * The number of seconds after which the lock is released if its holder crashes. An integer of at least 1.
   */
  readonly ttl: number;
  /** A label for operators, stored in the key's value as `<uuid>/<label>`. */
  readonly label?: string | undefined;
  /**
   * The timeout for each attempt of a request. For a watch, it covers only the wait for the response headers.
   * 0 disables it. Default: the client's timeout. It does not apply to heartbeats.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Cancels waiting. `lock` then deletes its key and rejects with `signal.reason`. If the cluster does not
   * respond within a second, the key may remain until its TTL expires.
   */
  readonly signal?: AbortSignal | undefined;
}

/**
 * A held lock. A heartbeat keeps it held until you release it, directly or with `await using`.
 *
 * Blocking the event loop for half the TTL or longer, for example with `execSync`, can lose the lock.
 * Check `signal` afterwards.
 */
export class Lock implements AsyncDisposable {
  /** The holder's in-order key. */
  readonly key: string;
  /**
   * A fencing token, greater than that of every earlier holder. Pass it to the protected resource, which
   * should reject lower tokens. This is the only protection against a holder that was paused for longer than
   * its TTL.
   */
  readonly fencingIndex: number;
  /**
   * A transaction check that holds only while this lock is held. Pass it to {@link Txn.check}, so that the
   * server rejects the writes of a previous holder.
   */
  readonly check: TxnCheck;
  readonly #keepAlive: HeldKey;

  /** Use {@link lock} to acquire a lock. */
  constructor(entry: InOrderKey & { readonly value?: string | null }, keepAlive: HeldKey) {
    const { key, value, createdIndex } = entry;
    this.check = { key, exists: true, value: value ?? undefined, createdIndex };
    this.key = entry.key;
    this.fencingIndex = creationIndex(entry);
    this.#keepAlive = keepAlive;
  }

  /**
   * A signal that aborts with the ClientError E_LOST once another client may hold the lock. Releasing the
   * lock does not abort it, so stop your work first.
   */
  get signal(): AbortSignal {
    return this.#keepAlive.lost;
  }

  /**
   * @internal Reports the time at which `signal` will abort, on the client's monotonic clock: immediately, and after
   * each heartbeat. The lock must have its own TTL, and has one listener.
   */
  onDeadline(listener: (deadlineMs: number) => void): void {
    if (!(this.#keepAlive instanceof KeepAlive))
      throw new ClientError("E_CONFIG", "a leased lock has no deadline of its own");
    this.#keepAlive.onDeadline(listener);
  }

  /**
   * Releases the lock and resolves when the next waiter can acquire it. Idempotent.
   *
   * @throws signal.reason. The lock is then released when its TTL expires, or with a lease, in the background.
   * @throws {EtcdError} if the server rejects the deletion
   */
  async release(options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    await this.#keepAlive.remove(options);
  }

  /** An alias for `release`, for consistency with the other recipes. */
  close(options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    return this.release(options);
  }

  /** Calls `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A key in a lock or queue directory. */
export type InOrderKey = Pick<Node, "key" | "createdIndex">;

/**
 * Acquires the lock at `directory`. Waiters are served in FIFO order.
 *
 * A waiter that is disconnected for longer than the TTL rejoins at the end of the queue. With a lease, it fails
 * with E_LOST instead. Every waiter rejoins after a disaster recovery, to get a new fencing token.
 *
 * @throws {EtcdError} if the server rejects a request
 * @throws {ClientError} E_CONFIG, E_CLOSED
 * @throws signal.reason
 */
export async function lock(
  client: Client,
  directory: string,
  options: LockOptions | WithLease<LockOptions>,
): Promise<Lock> {
  return acquire(client, directory, options, nextChange);
}

/**
 * Acquires the lock at `directory` if it is free. Returns null if another caller holds it or is first in line.
 *
 * @throws {ClientError} if the cluster is unreachable. An outage during the acquisition is retried for one TTL.
 * @throws {EtcdError} if the server rejects a request
 * @throws signal.reason
 */
export async function tryLock(
  client: Client,
  directory: string,
  options: LockOptions | WithLease<LockOptions>,
): Promise<Lock | null> {
  const { ttl } = lifetimeOf(options);
  const scope = new AbortController();
  const { signal } = scope;
  const taken = new ClientError("E_TAKEN", `${directory} is held`);
  const release = linkSignals(scope, options.signal);
  const cancel = client.clock.after(ttl * 1_000, () =>
    scope.abort(new ClientError("E_TIMEOUT", `could not acquire ${directory} within its TTL of ${ttl} s`)),
  );
  try {
    const { node } = await readDirectory(client, directory, { timeoutMs: options.timeoutMs, signal });
    const entries = oldestFirst(node);
    await expireOrphans(client, entries, { ttl, timeoutMs: options.timeoutMs, signal });
    if (entries.length > 0) return null;
    return await acquire(client, directory, { ...options, signal }, () => Promise.reject(taken));
  } catch (error) {
    if (error === taken) return null;
    throw withGrantHint(error, client, directory);
  } finally {
    cancel();
    release();
  }
}

/** Joins the line for a lock, and calls `wait` with the preceding key until there is none. */
async function acquire(
  client: Client,
  directory: string,
  options: LockOptions | WithLease<LockOptions>,
  wait: typeof nextChange,
): Promise<Lock> {
  const { label = "", signal, timeoutMs } = options;
  const { lease, ttl } = lifetimeOf(options);
  // Servers return well-formed strings, so a label with a lone surrogate would never match the stored value.
  const value = `${randomUuid()}/${label.toWellFormed()}`;
  removeListenerLimit(signal);
  signal?.throwIfAborted();
  lease?.ended.throwIfAborted();
  let mayBeInFlight = false;
  const onUnknown = (): void => void (mayBeInFlight = true);
  for (;;) {
    let keepAlive: HeldKey | null = null;
    let release: (() => void) | null = null;
    try {
      lease?.ended.throwIfAborted();
      const entry = await createEntry(client, directory, { value, ttl, signal, timeoutMs }, onUnknown);
      const { key, createdIndex, modifiedIndex } = entry;
      const own = { key, value, createdIndex };
      let firstAtIndex: number | null = null;
      const spansRecovery = recoveryDetector(client, createdIndex, ttl);
      const confirm: Confirm = async (index, limits) => {
        spansRecovery(index);
        if (firstAtIndex !== null && maySpanRecovery(client, firstAtIndex, index))
          firstAtIndex = await checkStillFirst(client, directory, own, limits);
      };
      keepAlive =
        lease === null
          ? await KeepAlive.start(
              client,
              exclusiveHeartbeat(client, { ...own, ttl, modifiedIndex }, confirm),
              signal,
            )
          : await LeasedKey.start(
              client,
              { key, value, lease },
              { timeoutMs, signal },
              { createdIndex, confirm },
            );
      if (keepAlive instanceof LeasedKey) own.createdIndex = keepAlive.createdIndex;
      const scope = new AbortController();
      release = linkSignals(scope, keepAlive.lost, signal);
      firstAtIndex = await waitUntilFirst(
        client,
        directory,
        own,
        { ttl, signal: scope.signal, timeoutMs },
        wait,
      );
      keepAlive.lost.throwIfAborted();
      if (!spansRecovery(firstAtIndex)) return new Lock(own, keepAlive);
      await keepAlive.remove({ signal });
    } catch (error) {
      const isLeaseGone =
        lease?.ended.aborted === true || (isLost(error) && isCode(error.cause, EtcdErrorCode.LeaseNotFound));
      const isAborted = signal?.aborted === true || isLeaseGone;
      const isOver = isLost(error) && !isAborted;
      const rejection = isOver ? permanentCause(error) : null;
      await keepAlive?.stop();
      if (isOver && rejection === null) continue;
      await tryCleanup((limit) => removeEntries(client, directory, value, limit));
      if (mayBeInFlight) void sweep(client, (limits) => removeEntries(client, directory, value, limits));
      throw withGrantHint(rejection ?? error, client, directory);
    } finally {
      release?.();
    }
  }
}

function readDirectory(
  client: Client,
  directory: string,
  { timeoutMs, signal }: RequestOptions,
): Promise<KeyState> {
  return inDirectory(directory, (path) => readState(client, path, { timeoutMs, signal }));
}

/** Reads the keys of the holder and the waiters, oldest first. */
export async function readEntries(
  client: Client,
  directory: string,
  options: RequestOptions,
): Promise<{ readonly entries: readonly Node[]; readonly etcdIndex: number }> {
  const { node, etcdIndex } = await retry(client, options.signal, () =>
    readDirectory(client, directory, options),
  );
  return { entries: oldestFirst(node), etcdIndex };
}

/** Returns the files in a directory in creation order. */
export function oldestFirst(directory: Node | null): readonly Node[] {
  const files = (directory?.nodes ?? []).filter((child) => !child.dir);
  return files.toSorted(byAge);
}

/**
 * Compares in-order keys, oldest first. Keys imported from another cluster sort before those created here,
 * even if that cluster had higher indexes. An imported key is recognized by a name greater than its
 * createdIndex.
 */
export function byAge(a: InOrderKey, b: InOrderKey): number {
  const [isImportedA, isImportedB] = [a, b].map((entry) => creationIndex(entry) > entry.createdIndex);
  if (isImportedA !== isImportedB) return isImportedA === true ? -1 : 1;
  return creationIndex(a) - creationIndex(b);
}

/**
 * Returns the original creation index of an in-order key, which is its name. `createdIndex` is unreliable
 * because copying keys, for example to a gateway and back, assigns new indexes in any order.
 */
export function creationIndex({ key, createdIndex }: InOrderKey): number {
  const name = key.slice(key.lastIndexOf("/") + 1);
  return /^\d+$/.test(name) ? Number(name) : createdIndex;
}

/**
 * Creates an in-order key with the unique `value` and returns it.
 *
 * Creation is not idempotent. After an unknown outcome, this reads the directory and retries only if no key
 * has the value. A duplicate that is applied late has no heartbeat, so it expires.
 */
async function createEntry(
  client: Client,
  directory: string,
  { value, ttl, ...options }: RequestOptions & { readonly value: string; readonly ttl: number },
  onUnknown: () => void,
): Promise<Node> {
  const { signal } = options;
  for (let failures = 1; ; failures++) {
    let created: Node | undefined;
    try {
      const create = (path: string): Promise<KeyResult> =>
        finishWrite(
          signal,
          (grace) => client.keys.createInOrder(path, value, { ttl, ...options, signal: grace }),
          onUnknown,
        );
      created = (await inDirectory(directory, create)).node;
    } catch (error) {
      if (!isRetryable(error)) throw error;
      if (isOutcomeUnknown(error)) onUnknown();
      const ended = signal === undefined ? client.closed : [signal, client.closed];
      await pause(client.clock, backoffMs(failures, client.random), ended);
    }
    const { entries } = await readEntries(client, directory, options);
    const candidates = entries.filter((entry) => entry.value === value);
    // Never adopt a recreated key. On a gateway, only the response shows the original createdIndex.
    const own = candidates.find(
      (entry) =>
        entry.createdIndex === (entry.key === created?.key ? created.createdIndex : creationIndex(entry)),
    );
    for (const { key } of candidates.filter((entry) => entry !== own)) {
      await removeOwn(client, { key, value }, options).catch((error: unknown) => {
        if (!isRetryable(error)) throw error;
      });
    }
    if (own !== undefined) return own;
  }
}

/**
 * Waits until `own` is the lowest key, and returns the store index of the read that shows it.
 *
 * @throws {ClientError} E_LOST if the key is gone
 */
async function waitUntilFirst(
  client: Client,
  directory: string,
  own: Pick<OwnKey, "key" | "value" | "createdIndex">,
  { ttl, ...options }: RequestOptions & { readonly ttl: number },
  wait: typeof nextChange,
): Promise<number> {
  let awaitedIndex: number | undefined;
  for (;;) {
    const { entries, etcdIndex } = await readEntries(client, directory, options);
    // Compare the value too, because a cluster restored from backup reuses in-order keys.
    const position = entries.findIndex(({ key, value }) => key === own.key && value === own.value);
    if (position === 0) {
      if (entries[0]?.createdIndex === own.createdIndex) return etcdIndex;
      throw new ClientError("E_LOST", `${own.key} is lost: ${RECREATED}`);
    }
    const before = entries[position - 1];
    if (before === undefined) throw new ClientError("E_LOST", `${own.key} is lost: the key no longer exists`);
    // Look for orphans only after a wait without a change, so that a normal handover costs no extra request.
    if (before.modifiedIndex === awaitedIndex)
      await expireOrphans(client, entries.slice(0, position), { ttl, ...options });
    awaitedIndex = before.modifiedIndex;
    // Check again after any event on the preceding key, or after a gap.
    await wait(client, before.key, { from: etcdIndex + 1, ...options });
  }
}

/** Returns the current store index if `own` is still the lowest key. Otherwise starts deleting it, and throws. */
async function checkStillFirst(
  client: Client,
  directory: string,
  own: Pick<OwnKey, "key" | "value">,
  options: RequestOptions,
): Promise<number> {
  const { node, etcdIndex } = await readDirectory(client, directory, options);
  if (oldestFirst(node)[0]?.key === own.key) return etcdIndex;
  // Delete the key, because the lock's transaction check passes for as long as it exists.
  return forfeit(client, own, "the key is no longer first in line");
}

/**
 * Deletes every key with this value, including one from an aborted request, which would block waiters until
 * it expires.
 */
async function removeEntries(
  client: Client,
  directory: string,
  value: string,
  options: RequestOptions,
): Promise<void> {
  const { entries } = await readEntries(client, directory, options);
  for (const entry of entries) {
    if (entry.value === value) await removeOwn(client, { key: entry.key, value }, options);
  }
}
