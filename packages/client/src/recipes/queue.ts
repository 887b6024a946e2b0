// A FIFO work queue with at-least-once delivery. Each item goes to one consumer at a time, and is redelivered
// if that consumer crashes before completing it.
//
//   <directory>/items/00000000000000000042    the value, created by POST
//   <directory>/claims/00000000000000000042   the consumer's ID, with a TTL and a heartbeat
//
//   create claim ──► item still exists? ─ yes ─► deliver ──► done: delete the item, then the claim
//                          └ no: delete the claim
//
// Only `done` deletes an item, so every item is delivered at least once. Delivery requires both a claim and
// an existing item, so an item is redelivered only after its claim is released or lost.
//
// At feature level 1, claiming and completing are one transaction each. All consumers want the oldest item, so
// one that loses a race backs off.

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import { CONDITIONS, LIMITS, checkOptions } from "../ignored-options.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { isRetryable, retry } from "../transport/retry.ts";
import type { Node } from "../schemas.ts";
import {
  KeepAlive,
  checkTtl,
  tryCleanup,
  isLost,
  keyHeartbeat,
  permanentCause,
  removeOwn,
} from "./keep-alive.ts";
import type { Heartbeat, OwnKey } from "./keep-alive.ts";
import { rethrowAsOutage } from "./leased-key.ts";
import { waitForItem } from "./queue-wait.ts";
import { byAge } from "./lock.ts";
import { nextChange } from "./next-change.ts";
import { nameOf, readHead } from "./queue-page.ts";
import type { QueueHead } from "./queue-page.ts";
import { randomUuid } from "./uuid.ts";

/** The largest contention window, which bounds the delay of an item while a consumer is idle. */
const MAX_WINDOW_MS = 1_000;
const MIN_WINDOW_MS = 250;
/** The share of the window that applies with a backlog, where waiting costs throughput. */
const BACKLOG_SHARE = 0.6;
/** The factors by which a lost race widens the window and a won race narrows it. */
const WINDOW_GROWTH = 4;
const WINDOW_DECAY = 0.8;

/** Options for {@link Queue}. */
export interface QueueOptions {
  /**
   * The number of seconds after which an item is redelivered if its consumer crashes. An integer of at least
   * 1.
   */
  readonly ttl: number;
}

/**
 * A claimed item. Call {@link done} to complete it, or close it to return it to its position in the queue.
 * Until then it stays claimed for as long as this process runs, even if processing has failed.
 */
export class QueueItem implements AsyncDisposable {
  /** The value that was passed to {@link Queue.put}. */
  readonly value: string;
  /** The item's createdIndex, which stays the same if the item is redelivered. */
  readonly index: number;
  readonly #client: Client;
  readonly #key: string;
  readonly #claim: KeepAlive;
  /** The claim's key, if the server supports transactions. */
  readonly #own: OwnKey | undefined;

  /** Use {@link Queue.take} to claim an item. */
  constructor(client: Client, item: Node, claim: KeepAlive, own?: OwnKey) {
    this.#own = own;
    this.value = item.value ?? "";
    this.index = item.createdIndex;
    this.#client = client;
    this.#key = item.key;
    this.#claim = claim;
  }

  /**
   * A signal that aborts with the ClientError E_LOST once another consumer may have the item. `close` does
   * not abort it.
   */
  get signal(): AbortSignal {
    return this.#claim.lost;
  }

  /**
   * Deletes the item from the queue. Idempotent, and safe to call after the claim is lost.
   *
   * @throws signal.reason or a server error, in which case the item may be redelivered
   */
  async done(options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    const { signal } = options;
    if (this.#own !== undefined) {
      const { key, value } = this.#own;
      const txn = this.#client.txn().check({ key, value }).delete(key).delete(this.#key);
      const commit = async (): Promise<boolean> =>
        (await txn.commit({ idempotent: true, signal }).catch(rethrowAsOutage)).ok;
      if (await this.#claim.removeWith(() => retry(this.#client, signal, commit))) return;
    }
    try {
      await retry(this.#client, signal, async () => {
        const mayBeLost = this.signal.aborted || this.#own !== undefined;
        if (mayBeLost && !(await this.#isStillThere(signal))) return;
        await this.#client.keys.delete(this.#key, { idempotent: true, signal });
      });
    } catch (error) {
      // An earlier attempt or another consumer already deleted the item.
      if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
    }
    await this.#claim.remove(options);
  }

  /**
   * Checks that the key still holds this item. A restore from backup drops claims and reuses in-order keys.
   */
  async #isStillThere(signal: AbortSignal | undefined): Promise<boolean> {
    const { node } = await readState(this.#client, this.#key, { signal });
    return node !== null && (node.value ?? "") === this.value;
  }

  /** Releases the claim. Unless `done` was called, the item becomes available again. Idempotent. */
  async close(options: Pick<RequestOptions, "signal"> = {}): Promise<void> {
    await this.#claim.remove(options);
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** A FIFO work queue with at-least-once delivery, shared by any number of producers and consumers. */
export class Queue {
  readonly #client: Client;
  readonly #items: string;
  readonly #claims: string;
  readonly #directory: string;
  readonly #ttl: number;
  #isPaged: boolean | null = null;
  #hasTransactions = false;
  /** The contention window, from which each backoff is drawn. */
  #windowMs = 0;

  /** @throws {ClientError} E_CONFIG if `ttl` is not a positive integer */
  constructor(client: Client, directory: string, options: QueueOptions) {
    checkOptions("Queue", options, [], ["lease", "timeoutMs"]);
    checkTtl(options.ttl);
    this.#client = client;
    this.#directory = directory;
    this.#items = `${directory}/items`;
    this.#claims = `${directory}/claims`;
    this.#ttl = options.ttl;
  }

  /**
   * Appends an item and returns its index.
   *
   * If the call fails with `outcomeUnknown`, the item may have been added or may be added later. The client
   * does not retry. If you do, consumers must handle duplicates.
   */
  async put(value: string, options: RequestOptions = {}): Promise<number> {
    const { node } = await this.#client.keys.createInOrder(this.#items, value, options);
    return node.createdIndex;
  }

  /**
   * Waits for the oldest unclaimed item and claims it.
   *
   * @throws {EtcdError} if the server rejects a request
   * @throws signal.reason
   */
  async take(options: Pick<RequestOptions, "signal"> = {}): Promise<QueueItem> {
    checkOptions("Queue.take", options, [], [...CONDITIONS, ...LIMITS]);
    const { signal } = options;
    for (let sawItem = false; ;) {
      const { free, etcdIndex } = await this.#readFree(signal);
      if (this.#hasTransactions) {
        const item = free[0] === undefined ? null : await this.#claim(free[0], signal);
        const delayMs = (): number => this.#windowMs * this.#client.random();
        if (item !== null) {
          this.#windowMs *= WINDOW_DECAY;
          return item;
        }
        if (free.length > 0 || sawItem)
          this.#windowMs = Math.min(MAX_WINDOW_MS, Math.max(MIN_WINDOW_MS, this.#windowMs * WINDOW_GROWTH));
        sawItem = false;
        if (free.length > 0)
          await pause(
            this.#client.clock,
            delayMs() * BACKLOG_SHARE,
            [signal ?? [], this.#client.closed].flat(),
          );
        else
          sawItem = await waitForItem(this.#client, this.#directory, {
            from: etcdIndex + 1,
            delayMs,
            signal,
          });
        continue;
      }
      for (const node of free) {
        const item = await this.#claim(node, signal);
        if (item !== null) return item;
      }
      // Check again after a new item, a released claim or a gap.
      await nextChange(this.#client, this.#directory, { recursive: true, from: etcdIndex + 1, signal });
    }
  }

  async #readFree(signal: AbortSignal | undefined): Promise<QueueHead> {
    if (await this.#hasListings(signal)) {
      const head = await retry(this.#client, signal, () => readHead(this.#client, this.#directory, signal));
      if (head !== null) return { ...head, free: head.free.toSorted(byAge) };
    }
    const { node, etcdIndex } = await retry(this.#client, signal, () =>
      readState(this.#client, this.#directory, { recursive: true, signal }),
    );
    const claimed = new Set(childrenOf(node, "claims").map((claim) => nameOf(claim.key)));
    const free = childrenOf(node, "items").filter((item) => !claimed.has(nameOf(item.key)));
    return { free: free.toSorted(byAge), etcdIndex };
  }

  /** Probes the server's features once. If the probe fails, the v2 read that follows reports the problem. */
  async #hasListings(signal: AbortSignal | undefined): Promise<boolean> {
    try {
      if (this.#isPaged !== null) return this.#isPaged;
      const { level, features } = await this.#client.features({ signal });
      this.#hasTransactions = level >= 1;
      return (this.#isPaged = features.includes("list"));
    } catch (error) {
      if (!isRetryable(error) && signal?.aborted !== true) this.#isPaged = false;
      return false;
    }
  }

  /** Claims an item. Returns null if another consumer has claimed or completed it. */
  async #claim(node: Node, signal: AbortSignal | undefined): Promise<QueueItem | null> {
    const own = {
      key: `${this.#claims}/${nameOf(node.key)}`,
      value: randomUuid(),
      ttl: this.#ttl,
    };
    let claim: KeepAlive;
    try {
      if (this.#hasTransactions) return await this.#claimAtomically(node, own, signal);
      const modifiedIndex = await this.#createClaim(own, signal);
      // Rejects with E_LOST if another consumer owns the claim.
      claim = await KeepAlive.start(this.#client, { ...own, modifiedIndex }, signal);
    } catch (error) {
      const isOver = isLost(error) && signal?.aborted !== true;
      const rejection = isOver ? permanentCause(error) : null;
      if (isOver && rejection === null) return null;
      await tryCleanup((options) => removeOwn(this.#client, own, options));
      if (rejection !== null) throw rejection;
      throw error;
    }
    try {
      const { node: item } = await retry(this.#client, signal, () =>
        readState(this.#client, node.key, { signal }),
      );
      claim.lost.throwIfAborted();
      if (item !== null) return new QueueItem(this.#client, item, claim);
      await claim.remove();
      return null;
    } catch (error) {
      await claim.stop();
      // The caller's abort reason may itself be E_LOST, if the signal belongs to a lock.
      if (isLost(error) && signal?.aborted !== true) return null;
      await tryCleanup((options) => removeOwn(this.#client, own, options));
      signal?.throwIfAborted(); // The abort takes precedence if the claim was also lost, as after a VM pause.
      throw error;
    }
  }

  /** Claims an item with a transaction that doubles as the first heartbeat. Throws E_LOST if the race is lost. */
  async #claimAtomically(node: Node, own: OwnKey, signal: AbortSignal | undefined): Promise<QueueItem> {
    const { key, value, ttl } = own;
    let heartbeat = keyHeartbeat(this.#client, own);
    const txn = this.#client.txn().check({ key, exists: false }).check({ key: node.key, exists: true });
    txn.get(node.key).get(key).set(key, value, { ttl });
    let item = node;
    const refresh: Heartbeat["refresh"] = async (limits) => {
      if (item !== node) return heartbeat.refresh(limits);
      const {
        ok,
        index,
        reads: [found, claim],
      } = await txn.commit({ ...limits, idempotent: true }).catch((cause: unknown) => {
        if (!isCode(cause, EtcdErrorCode.NotImplemented, EtcdErrorCode.FeatureLevelTooLow)) throw cause;
        // Fall back to v2 claims, which give the same guarantees. A proxy may never forward /kv/txn.
        this.#hasTransactions = false;
        throw new Error("transactions are unavailable", { cause });
      });
      if (!found || (!ok && claim?.value !== value)) throw new Error("another consumer has the item");
      item = found;
      heartbeat = keyHeartbeat(this.#client, { ...own, modifiedIndex: claim?.modifiedIndex ?? index });
      // If an earlier attempt created the claim, its TTL is already running.
      if (!ok) await heartbeat.refresh(limits);
    };
    const claim = await KeepAlive.start(this.#client, { ...heartbeat, refresh }, signal);
    return new QueueItem(this.#client, item, claim, own);
  }

  /** Returns the index of the new claim, or undefined if a claim exists. */
  async #createClaim(
    { key, value, ttl }: { readonly key: string; readonly value: string; readonly ttl: number },
    signal: AbortSignal | undefined,
  ): Promise<number | undefined> {
    try {
      // A retry may find the key that the first attempt created. The first heartbeat verifies ownership.
      const { node } = await retry(this.#client, signal, () =>
        this.#client.keys.create(key, value, { ttl, idempotent: true, signal }),
      );
      return node.modifiedIndex;
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.KeyExists)) throw error;
      return undefined;
    }
  }
}

function childrenOf(root: Node | null, name: string): readonly Node[] {
  const directory = root?.nodes?.find((child) => nameOf(child.key) === name);
  return (directory?.nodes ?? []).filter((child) => !child.dir);
}
