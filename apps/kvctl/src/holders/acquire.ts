// Connects and acquires the lock of `kvctl lock` within --wait, and distinguishes a held lock from an outage.

import { EtcdErrorCode, lock, systemClock, tryLock } from "@kv/client";
import type { Client, Lock, LockOptions, Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { isLockKey } from "@kv/server/internal/history";
import { isValuePath, pathOfKey } from "@kv/store/internal";
import { isTemporary, nullOnFailure } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { pause, retryOutages, untilAborted, waitUnlessSyncing } from "../connection/outage.ts";
import type { Session } from "../connection/session.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { shellWord } from "../io/shell-quote.ts";
import { rootOf } from "../tree/key-path.ts";
import { V2_READ } from "../tree/read-tree.ts";

/** A healthy cluster responds within this time. */
const RESPONSE_MS = 1_000;
/** The last part of --wait, up to RESPONSE_MS, is reserved for deleting the waiter's key, which would block others. */
const CLEANUP_FRACTION = 0.2;
/** How many keys of a directory are checked for a v3 contender. */
const SAMPLE_KEYS = 100;
const IN_ORDER_KEY = /\/\d+$/;

type Options = LockOptions & { readonly signal: AbortSignal };

/** One acquisition of a lock. Dispose of it after releasing the lock. */
export class Acquisition implements AsyncDisposable {
  readonly #call: Call;
  readonly #directory: string;
  #session: Session | null = null;
  #v3Check: Promise<unknown> | null = null;
  /** The error to report if the wait times out now, or null if another holder has the lock. */
  #problem: Error | null = noResponse();

  constructor(call: Call, directory: string) {
    this.#call = call;
    this.#directory = directory;
  }

  /** Returns null if another holder kept the lock until `waitMs` ran out. An outage is an error instead. */
  async acquire(options: Options, waitMs: number | undefined): Promise<Lock | null> {
    if (waitMs === 0) return this.#try(options);
    if (waitMs !== undefined) return this.#wait(options, waitMs);
    const client = await waitUnlessSyncing(
      this.#call.globals,
      () => this.#connect(options.signal),
      options.signal,
    );
    // If an error persists, the recipe throws it.
    return (await this.#try(options).catch(nullOnFailure)) ?? lock(client, this.#directory, options);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#v3Check;
    await this.#session?.[Symbol.asyncDispose]();
  }

  async #wait(options: Options, waitMs: number): Promise<Lock | null> {
    const startMs = performance.now();
    const inLineMs = beforeCleanup(waitMs);
    // Even the shortest wait leaves the cluster time to respond, so that a free lock is acquired.
    const hardLimitMs = Math.max(waitMs, RESPONSE_MS);
    const timers: (() => void)[] = [];
    const limit = (ms: number, reason: Error): AbortSignal => {
      const timeout = new AbortController();
      timers.push(systemClock.after(ms, () => timeout.abort(reason)));
      return timeout.signal;
    };
    const [expired, overdue] = [new Error("the wait has timed out"), noResponse()];
    const signal = AbortSignal.any([options.signal, limit(inLineMs, expired)]);
    const attemptSignal = AbortSignal.any([options.signal, limit(beforeCleanup(hardLimitMs), expired)]);
    const deadline = limit(hardLimitMs, overdue);
    try {
      const attempt = (): Promise<Lock | null> => this.#try({ ...options, signal: attemptSignal });
      const free = await untilAborted(
        retryOutages(attempt, signal, (error) => (this.#problem = error)),
        deadline,
      );
      if (free !== null) return free;
      signal.throwIfAborted();
      const client = await this.#connect(signal);
      const probeAfterMs = startMs + inLineMs - RESPONSE_MS - performance.now();
      if (probeAfterMs > 0) timers.push(systemClock.after(probeAfterMs, () => this.#probe(client, signal)));
      return await untilAborted(lock(client, this.#directory, { ...options, signal }), deadline);
    } catch (error) {
      if (error === overdue) throw this.#problem ?? overdue;
      if (error !== expired) throw error;
      // The exit time does not depend on how long the cleanup took.
      await pause(Math.max(0, startMs + waitMs - performance.now()), options.signal);
      if (this.#problem !== null) throw this.#problem;
      return null;
    } finally {
      for (const cancel of timers) cancel();
    }
  }

  async #connect(signal: AbortSignal): Promise<Client> {
    this.#session ??= await untilAborted(this.#call.connect({ failsOver: true, writes: true }), signal);
    return this.#session.client;
  }

  async #try(options: Options): Promise<Lock | null> {
    const client = await this.#connect(options.signal);
    // The warning must neither delay nor fail the acquisition.
    this.#v3Check ??= this.#maybeWarnOfV3Lock(client, options.signal).catch(() => null);
    const held = await tryLock(client, this.#directory, options);
    this.#problem = null;
    if (held === null) await rejectForeignKeys(client, this.#directory, options.signal);
    return held;
  }

  /** Warns if v3 programs use the same name for another directory, as with a name without a leading slash. */
  async #maybeWarnOfV3Lock({ keys }: Client, interrupt: AbortSignal): Promise<void> {
    const path = pathOfKey(`${this.#directory}/x`).slice(0, -"/x".length);
    if (path === rootOf(this.#directory)) return;
    const signal = AbortSignal.any([interrupt, AbortSignal.timeout(RESPONSE_MS)]);
    const listing = keys.list(`${path}/`, { limit: SAMPLE_KEYS, values: false, signal });
    if ((await findNode(listing, isLockKey)) === undefined) return;
    const [name, shared] = [this.#directory, path].map((word) => onOneLine(shellWord(word)));
    this.#call.printer.warn(
      `etcdctl lock ${name} is in use, and is a different lock; to share it, lock ${shared}`,
    );
  }

  /** Checks the cluster shortly before the timeout, because the recipe retries an outage silently. */
  #probe({ keys }: Client, signal: AbortSignal): void {
    this.#problem = noResponse();
    keys.get(`${this.#directory}/`, { ...V2_READ, signal }).then(
      () => (this.#problem = null),
      (error: unknown) => {
        if (!signal.aborted) this.#problem = isTemporary(error) ? error : null;
      },
    );
  }
}

function beforeCleanup(waitMs: number): number {
  return waitMs - Math.min(waitMs * CLEANUP_FRACTION, RESPONSE_MS);
}

function noResponse(): Error {
  return failure("the cluster did not respond before --wait expired");
}

/** The recipe takes every key for a contender, so an ordinary permanent key would block the lock forever. */
async function rejectForeignKeys(client: Client, directory: string, signal: AbortSignal): Promise<void> {
  const listing = await client.keys.get(`${directory}/`, { ...V2_READ, signal }).catch(nullOnFailure);
  const suspect = listing?.node.nodes?.find(isForeign);
  if (suspect === undefined) return;
  // A v2 read does not show leases, so it decides only if the server or a proxy lacks listings.
  const foreign = await findNode(
    client.keys.list(`${directory}/`, { hidden: false, values: false, signal }),
    isForeign,
  ).catch((error: unknown) =>
    isTemporary(error) || isCode(error, EtcdErrorCode.KeyNotFound)
      ? undefined
      : (nullOnFailure(error) ?? suspect),
  );
  if (foreign !== undefined)
    throw argumentError(
      `${JSON.stringify(foreign.key)} is not a lock entry; give the lock a directory of its own`,
    );
}

async function findNode(
  nodes: AsyncIterable<Node>,
  matches: (node: Node) => boolean,
): Promise<Node | undefined> {
  for await (const node of nodes) if (matches(node)) return node;
  return undefined;
}

function isForeign(node: Node): boolean {
  const isEntry = node.expiration !== null || IN_ORDER_KEY.test(node.key) || isLockKey(node);
  return !node.dir && !isEntry && !isValuePath(node.key);
}
