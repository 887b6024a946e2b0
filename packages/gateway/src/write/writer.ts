// Carries writes out: planned on the mirror, one transaction of etcd, and answered with the event that watchers see. Hot
// path.

import { EtcdError, type OverdueNode, type StoreEvent } from "@kv/store";
import type { Request } from "@kv/server";
import { CALL_TIMEOUT_MS, type EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import type { Compare, TxnRequest } from "./etcd/messages.ts";
import type { Layout } from "./layout.ts";
import type { Leases } from "./leases.ts";
import type { Planner } from "./plan.ts";
import { raftError, type Progress } from "./progress.ts";

export interface WriterDeps {
  readonly client: EtcdClient;
  readonly layout: Layout;
  readonly planner: Planner;
  readonly leases: Leases;
  readonly progress: Progress;
}

/** Writes for the clients of one gateway. */
export class Writer {
  readonly #deps: WriterDeps;
  /** Demanded of every write: keys may have been moved without this gateway having heard of it. */
  readonly #servesV3: Compare;

  constructor(deps: WriterDeps) {
    this.#deps = deps;
    this.#servesV3 = { key: deps.layout.serves, end: null, target: "create", result: "=", revision: 0 };
  }

  /**
   * Carries out a PUT, POST or DELETE. What the mirror shows may be old: then the transaction fails, and is planned again
   * when there is news. Nothing is sent to etcd any more once `isVain` says so.
   *
   * @throws {EtcdError | RpcError}
   */
  async carryOut(request: Request, isVain: () => boolean): Promise<StoreEvent> {
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    let lease: bigint | null = request.expiration === 0n ? 0n : null;
    do {
      const { revision } = this.#deps.progress;
      const plan = this.#deps.planner.plan(request, lease ?? 0n, revision);
      if (plan.refusal === null && lease === null) {
        lease = await this.#deps.leases.grant(request.expiration);
        continue;
      }
      if (plan.refusal === null) {
        const event = await this.#commit(plan, isVain);
        if (event !== null) return event;
      } else if (await this.#isSo(plan)) {
        if (lease !== null && lease !== 0n) void this.#deps.leases.release(lease);
        throw plan.refusal;
      }
      await this.#deps.progress.after(revision);
    } while (performance.now() < deadlineMs);
    throw raftError("etcdserver: request timed out: others were always quicker");
  }

  /** Whether what a refusal is based on is true of etcd now. */
  async #isSo({ compares }: TxnRequest): Promise<boolean> {
    return compares.length === 0 || (await this.#deps.client.txn({ compares, changes: [] })).succeeded;
  }

  /** null: something has changed before it. */
  async #commit({ compares, changes }: TxnRequest, isVain?: () => boolean): Promise<StoreEvent | null> {
    const flight = this.#deps.progress.takeOff();
    try {
      const request = { compares: [this.#servesV3, ...compares], changes };
      const { succeeded, header } = await this.#deps.client.txn(request, isVain);
      return succeeded ? await this.#deps.progress.eventAt(header.revision) : null;
    } finally {
      this.#deps.progress.landed(flight);
    }
  }

  /** Removes what expires, if it is still the same. Never rejects. */
  async expire(node: OverdueNode): Promise<void> {
    const plan = this.#deps.planner.planExpiry(node);
    if (plan === null) return;
    try {
      await this.#commit(plan);
    } catch (error) {
      // It is still overdue, and will be found again.
      if (!(error instanceof RpcError) && !(error instanceof EtcdError)) throw error;
    }
  }
}
