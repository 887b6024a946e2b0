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

import type { Client } from "../client.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { isRetryable, retry } from "../transport/retry.ts";
import type { Node } from "../schemas.ts";
import { KeepAlive, checkTtl, tryCleanup, isLost, permanentCause, removeOwn } from "./keep-alive.ts";
import { byAge } from "./lock.ts";
import { nextChange } from "./next-change.ts";
import { nameOf, readHead } from "./queue-page.ts";
import type { QueueHead } from "./queue-page.ts";
import { randomUuid } from "./uuid.ts";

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

  /** Use {@link Queue.take} to claim an item. */
  constructor(client: Client, item: Node, claim: KeepAlive) {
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
    try {
      await retry(this.#client, signal, async () => {
        if (this.signal.aborted && !(await this.#isStillThere(signal))) return;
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

  /** @throws {ClientError} E_CONFIG if `ttl` is not a positive integer */
  constructor(client: Client, directory: string, { ttl }: QueueOptions) {
    checkTtl(ttl);
    this.#client = client;
    this.#directory = directory;
    this.#items = `${directory}/items`;
    this.#claims = `${directory}/claims`;
    this.#ttl = ttl;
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
    const { signal } = options;
    for (;;) {
      const { free, etcdIndex } = await this.#readFree(signal);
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
      return (this.#isPaged ??= (await this.#client.features({ signal })).features.includes("list"));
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
      await this.#createClaim(own, signal);
      // Rejects with E_LOST if another consumer owns the claim.
      claim = await KeepAlive.start(this.#client, own, signal);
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

  async #createClaim(
    { key, value, ttl }: { readonly key: string; readonly value: string; readonly ttl: number },
    signal: AbortSignal | undefined,
  ): Promise<void> {
    try {
      // A retry may find the key that the first attempt created. The first heartbeat verifies ownership.
      await retry(this.#client, signal, () =>
        this.#client.keys.create(key, value, { ttl, idempotent: true, signal }),
      );
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.KeyExists)) throw error;
    }
  }
}

function childrenOf(root: Node | null, name: string): readonly Node[] {
  const directory = root?.nodes?.find((child) => nameOf(child.key) === name);
  return (directory?.nodes ?? []).filter((child) => !child.dir);
}
