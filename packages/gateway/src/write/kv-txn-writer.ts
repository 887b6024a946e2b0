// Executes /kv/ transactions with optimistic concurrency control: plan on the mirror, commit in etcd, and plan
// again after a conflict.

import { checkTxnLimits, KvError, KvErrorCode } from "@kv/server/internal/txn";
import { ErrorCode, EtcdError, type TxnResult } from "@kv/store";
import { cleanPath, findOverlap } from "@kv/store/internal";
import { raftError } from "../cache/revision-waiter.ts";
import { limitErrorOf } from "../errors.ts";
import { CALL_TIMEOUT_MS } from "../etcd/client.ts";
import { absent, put } from "../etcd/txn.ts";
import { KEYS_ROOT } from "../layout.ts";
import type { KeyMutex } from "./key-mutex.ts";
import { hasEffect, planKvTxn, type KvPlan, type KvTxn } from "./kv-txn-planner.ts";
import type { PlanDeps } from "./read-set.ts";
import type { Writer, WriterDeps } from "./writer.ts";

interface Deps extends PlanDeps, WriterDeps {
  readonly writer: Writer;
  /** Serializes the appends and POSTs to a directory, which always conflict. */
  readonly postMutex: KeyMutex;
  readonly now: () => bigint;
}

/** Executes the transactions of one gateway's clients. */
export class KvTxnWriter {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /**
   * Commits a transaction. Nothing is written once `isCancelled` returns true.
   *
   * @throws {EtcdError | KvError | RpcError}
   */
  async execute(given: KvTxn, isCancelled: () => boolean): Promise<TxnResult> {
    const txn = validated(given);
    const failure = findOverlap(txn.writes);
    if (failure !== null) return { index: this.#deps.mirror.store.index, reads: [], writes: [], failure };
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    const run = (): Promise<TxnResult> => this.#retry(txn, deadlineMs, isCancelled);
    const append = txn.writes.find(({ op }) => op === "append");
    const result = await (append === undefined ? run() : this.#deps.postMutex.run(append.path, run));
    if (result.failure?.reason === "lease-not-found")
      throw new KvError(KvErrorCode.Unsupported, "leases; use a ttl");
    return result;
  }

  async #retry(txn: KvTxn, deadlineMs: number, isCancelled: () => boolean): Promise<TxnResult> {
    const { leases, now, revisions } = this.#deps;
    const ttls = [
      ...new Set(txn.writes.flatMap(({ op, ttl }) => (op === "delete" || ttl === 0 ? [] : [ttl]))),
    ];
    const granted = new Map<number, bigint>();
    const grant = async (ttl: number): Promise<void> =>
      void granted.set(ttl, await leases.grant(now() + BigInt(ttl) * 1_000_000_000n));
    const release = (): void => granted.forEach((lease) => void leases.release(lease));
    try {
      while (performance.now() < deadlineMs) {
        const { revision } = revisions;
        const plan = planKvTxn(this.#deps, txn, revision, granted);
        if (plan.result.failure === null && granted.size < ttls.length) {
          await Promise.all(ttls.map(grant));
          continue;
        }
        const index = await this.#commit(plan, isCancelled);
        if (index === null) {
          await revisions.after(revision);
          continue;
        }
        if (plan.result.failure !== null) release();
        const writes = plan.steps.map((step) => ({
          path: step.path,
          modifiedIndex: hasEffect(step) ? index : null,
        }));
        return { ...plan.result, index, writes };
      }
    } catch (error) {
      const rejection = limitErrorOf(error, "transaction");
      if (rejection === null) throw error;
      release();
      throw rejection;
    }
    release();
    throw raftError("etcdserver: request timed out after repeated transaction conflicts");
  }

  /** Returns the index after the transaction, or null if a compare failed. */
  async #commit(plan: KvPlan, isCancelled: () => boolean): Promise<number | null> {
    const { client, layout, writer } = this.#deps;
    if (plan.changes.length === 0) {
      const succeeded = await writer.comparesHold({
        compares: [absent(layout.serves), ...plan.compares],
        changes: [],
      });
      return succeeded ? plan.result.index : null;
    }
    // An in-order name must not exceed its key's index, or a later POST would reuse it. The transaction takes one
    // revision, so each further append uses up another first.
    const barrier = { compares: [], changes: [put(layout.barrier, new Uint8Array())] };
    const further = plan.steps.filter(({ op }) => op === "append").slice(1);
    await Promise.all(further.map(() => client.txn(barrier, isCancelled)));
    return (await writer.commit(plan, isCancelled))?.node.modifiedIndex ?? null;
  }
}

/** Validates a transaction and returns a copy with clean paths. */
function validated(txn: KvTxn): KvTxn {
  checkTxnLimits(txn);
  return {
    checks: txn.checks.map((check) => ({ ...check, path: keyPath(check.path) })),
    reads: txn.reads.map(keyPath),
    writes: txn.writes.map((write) => ({ ...write, path: keyPath(write.path) })),
  };
}

function keyPath(given: string): string {
  const path = cleanPath(given);
  if (`${path}/`.startsWith(`${KEYS_ROOT}/`)) return path;
  throw new EtcdError(ErrorCode.InvalidField, `${given} is outside the key namespace ${KEYS_ROOT}`, 0);
}
