// Claims one item of a queue: with one transaction at feature level 1, and otherwise with three v2 requests.

import type { Client } from "../client.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import { readState } from "../follow.ts";
import type { Node } from "../schemas.ts";
import { retry } from "../transport/retry.ts";
import { exclusiveHeartbeat } from "./exclusive-key.ts";
import { finishWrite } from "./finish-write.ts";
import { sweep } from "./late-write.ts";
import { KeepAlive, isLost, permanentCause, removeOwn, tryCleanup } from "./keep-alive.ts";
import type { Heartbeat, OwnKey } from "./keep-alive.ts";
import { QueueItem } from "./queue-item.ts";
import { nameOf } from "./queue-page.ts";
import { randomUuid } from "./uuid.ts";

/** An attempt to claim an item. */
interface Attempt {
  readonly node: Node;
  readonly own: OwnKey;
  /** The claim's heartbeat, once it has started. */
  claim: KeepAlive | null;
}

/** Creates the claims of one queue. */
export class Claimer {
  readonly #client: Client;
  readonly #claims: string;
  readonly #ttl: number;
  readonly #server: { hasTransactions: boolean };

  constructor(client: Client, claims: string, ttl: number, server: { hasTransactions: boolean }) {
    this.#client = client;
    this.#claims = claims;
    this.#ttl = ttl;
    this.#server = server;
  }

  /**
   * Claims an item. Returns null if another consumer has claimed or completed it. A successful transaction also
   * deletes the key `ticket`.
   */
  async claim(node: Node, ticket: string | null, signal: AbortSignal | undefined): Promise<QueueItem | null> {
    const own = { key: `${this.#claims}/${nameOf(node.key)}`, value: randomUuid(), ttl: this.#ttl };
    const attempt: Attempt = { node, own, claim: null };
    try {
      return await (this.#server.hasTransactions
        ? finishWrite(
            signal,
            (late) => this.#claimAtomically(attempt, ticket, late),
            () => this.#sweep(own),
          )
        : this.#claimInSteps(attempt, signal));
    } catch (error) {
      await attempt.claim?.stop();
      // The caller's abort reason may itself be E_LOST, if the signal belongs to a lock.
      const failure = isLost(error) && signal?.aborted !== true ? permanentCause(error) : error;
      if (failure === null && isLost(error)) return null;
      await tryCleanup((options) => removeOwn(this.#client, own, options));
      throw failure;
    }
  }

  #sweep(own: OwnKey): void {
    void sweep(this.#client, (limits) => removeOwn(this.#client, own, limits));
  }

  /** Sends a transaction that doubles as the first heartbeat. Throws E_LOST if the race is lost. */
  async #claimAtomically(
    attempt: Attempt,
    ticket: string | null,
    signal: AbortSignal | undefined,
  ): Promise<QueueItem> {
    const { node, own } = attempt;
    const { key, value, ttl } = own;
    let heartbeat = exclusiveHeartbeat(this.#client, own);
    const txn = this.#client.txn().check({ key, exists: false }).check({ key: node.key, exists: true });
    txn.get(node.key).get(key).set(key, value, { ttl });
    if (ticket !== null) txn.delete(ticket);
    let [item, createdIndex] = [node, 0];
    const refresh: Heartbeat["refresh"] = async (limits) => {
      if (item !== node) return heartbeat.refresh(limits);
      const { ok, writes, reads } = await txn
        .commit({ ...limits, idempotent: true })
        .catch((cause: unknown) => {
          if (!isCode(cause, EtcdErrorCode.NotImplemented, EtcdErrorCode.FeatureLevelTooLow)) throw cause;
          // Fall back to v2 claims, which give the same guarantees. A proxy may never forward /kv/txn.
          this.#server.hasTransactions = false;
          throw new Error("transactions are unavailable", { cause });
        });
      const [found, claim] = reads;
      if (!found || (!ok && claim?.value !== value)) throw new Error("another consumer has the item");
      item = found;
      createdIndex = claim?.createdIndex ?? writes[0]?.modifiedIndex ?? 0;
      const modifiedIndex = claim?.modifiedIndex ?? createdIndex;
      heartbeat = exclusiveHeartbeat(this.#client, { ...own, createdIndex, modifiedIndex });
      // If an earlier attempt created the claim, its TTL is already running.
      if (!ok) await heartbeat.refresh(limits);
    };
    attempt.claim = await KeepAlive.start(this.#client, { ...heartbeat, refresh }, signal);
    return new QueueItem(this.#client, item, attempt.claim, { ...own, createdIndex });
  }

  async #claimInSteps(attempt: Attempt, signal: AbortSignal | undefined): Promise<QueueItem | null> {
    const client = this.#client;
    const { node, own } = attempt;
    const read = async (key: string): Promise<Node | null> =>
      (await retry(client, signal, () => readState(client, key, { signal }))).node;
    const create = (late: AbortSignal | undefined): Promise<{ readonly node: Node }> =>
      client.keys.create(own.key, own.value, { ttl: own.ttl, idempotent: true, signal: late });
    let created: Node | null;
    try {
      created = (await retry(client, signal, () => finishWrite(signal, create, () => this.#sweep(own)))).node;
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.KeyExists)) throw error;
      created = await read(own.key); // A retry may find the key that the first attempt created.
      if (created?.value !== own.value) return null;
    }
    const held = { ...own, createdIndex: created.createdIndex, modifiedIndex: created.modifiedIndex };
    const claim = await KeepAlive.start(client, exclusiveHeartbeat(client, held), signal);
    attempt.claim = claim;
    const item = await read(node.key);
    claim.lost.throwIfAborted();
    if (item !== null) return new QueueItem(client, item, claim, held, false);
    await claim.remove({ signal });
    return null;
  }
}
