// Executes writes. Each is planned on the mirror and committed as one etcd transaction, and its response is
// the event that watchers see.

import { EtcdError, type OverdueNode, type StoreEvent } from "@kv/store";
import type { Request } from "@kv/server";
import { CALL_TIMEOUT_MS, type EtcdClient } from "../etcd/client.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Compare, TxnRequest } from "../etcd/messages.ts";
import { absent } from "../etcd/txn.ts";
import type { Layout } from "../layout.ts";
import type { Leases } from "./leases.ts";
import type { Planner } from "./txn-planner.ts";
import { raftError, type RevisionWaiter } from "../cache/revision-waiter.ts";

export interface WriterDeps {
  readonly client: EtcdClient;
  readonly layout: Layout;
  readonly planner: Planner;
  readonly leases: Leases;
  readonly revisions: RevisionWaiter;
}

/** Executes the writes of one gateway's clients. */
export class Writer {
  readonly #deps: WriterDeps;
  /** Added to every write, in case a rollback to v2 has not reached this gateway yet. */
  readonly #servesV3: Compare;

  constructor(deps: WriterDeps) {
    this.#deps = deps;
    this.#servesV3 = absent(deps.layout.serves);
  }

  /**
   * Executes a PUT, POST or DELETE. If the mirror was stale, the transaction fails and is replanned after the
   * next change. Nothing is sent to etcd once `isCancelled` returns true.
   *
   * @throws {EtcdError | RpcError}
   */
  async execute(request: Request, isCancelled: () => boolean): Promise<StoreEvent> {
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    let lease: bigint | null = request.expiration === 0n ? 0n : null;
    do {
      const { revision } = this.#deps.revisions;
      const plan = this.#deps.planner.plan(request, lease ?? 0n, revision);
      if (plan.rejection === null && lease === null) {
        lease = await this.#deps.leases.grant(request.expiration);
        continue;
      }
      if (plan.rejection === null) {
        const event = await this.commit(plan, isCancelled);
        if (event !== null) return event;
      } else if (await this.comparesHold(plan)) {
        if (lease !== null && lease !== 0n) void this.#deps.leases.release(lease);
        throw plan.rejection;
      }
      await this.#deps.revisions.after(revision);
    } while (performance.now() < deadlineMs);
    throw raftError("etcdserver: request timed out after repeated transaction conflicts");
  }

  /** Reports whether the compares that confirm a result without changes hold in etcd. */
  async comparesHold({ compares }: TxnRequest): Promise<boolean> {
    const { client, layout } = this.#deps;
    return compares.length === 0 || (await client.commit({ compares, changes: [] }, layout.abort)) !== null;
  }

  /** Commits a transaction and returns its event, or null if a compare failed. */
  async commit({ compares, changes }: TxnRequest, isCancelled?: () => boolean): Promise<StoreEvent | null> {
    const inflight = this.#deps.revisions.beginWrite();
    try {
      const request = { compares: [this.#servesV3, ...compares], changes };
      const revision = await this.#deps.client.commit(request, this.#deps.layout.abort, isCancelled);
      return revision === null ? null : await this.#deps.revisions.eventAt(revision);
    } finally {
      this.#deps.revisions.endWrite(inflight);
    }
  }

  /** Removes an overdue node if it is unchanged. Never rejects. */
  async expire(node: OverdueNode): Promise<void> {
    const plan = this.#deps.planner.planExpiry(node);
    if (plan === null) return;
    try {
      await this.commit(plan);
    } catch (error) {
      // The node is still overdue, so the next scan retries it.
      if (!(error instanceof RpcError) && !(error instanceof EtcdError)) throw error;
    }
  }
}
