// Validates transactions and lease operations and proposes them as TXN entries.
//
// Renewals are the bulk of lease traffic, and an entry costs far more than the renewal in it, so they are batched.
// Hot path: `renew`.

import type { Lease, Store, Transaction, TxnResult } from "@kv/store";
import { findOverlap } from "@kv/store/internal";
import type { Clock } from "../runtime/clock.ts";
import type { MemoryBudget } from "../memory/budget.ts";
import { KV_LEVEL, requireFeatureLevel } from "../config/feature-level.ts";
import type { Proposals } from "./proposals.ts";
import type { RequestContext, MemberServer } from "../api/server-api.ts";
import { waitUntilReady } from "../api/wait-ready.ts";
import { leaseError, tooManyLeases } from "./lease-errors.ts";
import { fenceCheck, fenceChecks, fenceWrite, translateFenceFailure } from "./lease-fence.ts";
import type { LeaseService, TxnService } from "../api/txn-api.ts";
import { AUTH_ENABLED_PATH } from "../entries/auth-paths.ts";
import { checkLeaseTtl, checkTxnLimits, LEASE_ID } from "../entries/txn/txn-limits.ts";
import { newTxnRequest, type LeaseOp, type TxnOutcome, type TxnRequest } from "../entries/txn/txn-request.ts";
import { preparing } from "./pending-write.ts";
import { NO_CALLER } from "./access-guards.ts";

/** The least time between two batches of renewals, and so the longest that a renewal waits for its batch. */
const RENEWAL_INTERVAL_MS = 10;

/** A batch of this many renewals is proposed immediately. It takes about a millisecond to apply. */
const RENEWAL_BATCH_MAX = 1_024;

export interface TxnProposerDeps {
  readonly server: Pick<MemberServer, "featureLevel" | "etcdIndex" | "readiness">;
  readonly store: Store;
  readonly proposals: Pick<Proposals, "propose">;
  readonly budget: Pick<MemoryBudget, "leaseLimit">;
  readonly clock: Clock;
  /** Returns a random integer in [0, n). */
  readonly random: (n: number) => number;
}

/** Renewals that will share an entry. */
interface Batch {
  readonly leaseOps: LeaseOp[];
  readonly outcome: PromiseWithResolvers<TxnOutcome>;
}

/** A member's transactions and leases. */
export class TxnProposer implements TxnService, LeaseService {
  readonly local: LeaseService["local"];
  readonly #deps: TxnProposerDeps;
  #batch: Batch | null = null;
  #flushedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: TxnProposerDeps) {
    this.#deps = deps;
    this.local = deps.store.leases;
  }

  read({ checks, reads }: Pick<Transaction, "checks" | "reads">): TxnResult {
    return this.#deps.store.transact({ checks, reads, writes: [], time: 0n });
  }

  async commit(txn: Omit<Transaction, "time">, context?: RequestContext): Promise<TxnResult> {
    checkTxnLimits(txn);
    const failure = findOverlap(txn.writes);
    if (failure !== null) return { index: this.#deps.store.index, reads: [], writes: [], failure };
    // Copy the lists, because the request is encoded again if it is retried.
    const checks = [...txn.checks];
    const reads = [...txn.reads];
    const writes = [...txn.writes];
    const checkCount = checks.length;
    if (writes.some(({ lease }) => lease !== null) && this.#deps.store.peek(AUTH_ENABLED_PATH) === "true")
      checks.push(...fenceChecks(writes));
    const outcome = await this.#transact({ checks, reads, writes }, context);
    return translateFenceFailure(outcome.txn, checkCount, writes);
  }

  async grant(ttl: number, owner: string | null, context?: RequestContext): Promise<Lease> {
    const { store, budget, random } = this.#deps;
    checkLeaseTtl(ttl);
    const lease = randomLeaseId(random, store.featureLevel >= 2);
    // Members differ in memory, so from level 3 on the store applies every grant.
    if (store.leases.size >= budget.leaseLimit) throw tooManyLeases(budget.leaseLimit, store.index);
    const request = newTxnRequest({ leaseOps: [{ op: "grant", lease, ttl, owner }] });
    return leaseIn(await this.#propose(request, context), 0, lease);
  }

  async renew(id: string, user: string | null): Promise<Lease> {
    this.#checkId(id);
    const batch = (this.#batch ??= this.#newBatch());
    const count = batch.leaseOps.push({ op: "renew", lease: id, ttl: 0, owner: user });
    if (count === RENEWAL_BATCH_MAX) this.#flush(batch);
    return leaseIn(await batch.outcome.promise, count - 1, id);
  }

  async revoke(
    id: string,
    user: string | null,
    context?: RequestContext,
    authorize?: (paths: readonly string[]) => void,
  ): ReturnType<LeaseService["revoke"]> {
    this.#checkId(id);
    if (authorize !== undefined) await preparing(context, () => this.#fence(id, authorize, context));
    const writes = authorize === undefined ? [] : [fenceWrite("delete", id)];
    const request = newTxnRequest({ writes, leaseOps: [{ op: "revoke", lease: id, ttl: 0, owner: user }] });
    const outcome = await this.#propose(request, context);
    return { lease: leaseIn(outcome, 0, id), index: outcome.txn.index, paths: outcome.revokedPaths ?? [] };
  }

  /** Sets a lease's fence and authorizes its keys. On denial it removes the fence, unless another revocation shares it. */
  async #fence(
    id: string,
    authorize: (paths: readonly string[]) => void,
    context?: RequestContext,
  ): Promise<void> {
    const writes = [fenceWrite("set", id)];
    const { txn } = await this.#transact({ checks: [fenceCheck(id, null)], writes }, context);
    // Overwrite another revocation's fence, so that its creator cannot remove it.
    if (txn.failure !== null) await this.#transact({ writes }, context);
    try {
      authorize(this.local.keysOf(id));
    } catch (error) {
      if (txn.failure === null)
        await this.#transact({ checks: [fenceCheck(id, txn.index)], writes: [fenceWrite("delete", id)] });
      throw error;
    }
  }

  #transact(parts: Partial<Transaction>, context?: RequestContext): Promise<TxnOutcome> {
    const request = newTxnRequest(parts);
    request.time = this.#deps.clock.unixNanos();
    return this.#propose(request, context);
  }

  #checkId(id: string): void {
    if (!LEASE_ID.test(id)) throw leaseError("lease-not-found", id.slice(0, 32), this.#deps.store.index);
  }

  /** Starts a batch. If renewals are rare, it is proposed in the next event-loop iteration. */
  #newBatch(): Batch {
    const { clock } = this.#deps;
    const batch: Batch = { leaseOps: [], outcome: Promise.withResolvers() };
    const delayMs = Math.ceil(this.#flushedAtMs + RENEWAL_INTERVAL_MS - clock.now());
    if (delayMs > 0) clock.after(delayMs, () => this.#flush(batch));
    else clock.defer(() => this.#flush(batch));
    return batch;
  }

  #flush(batch: Batch): void {
    if (this.#batch !== batch) return; // it was full
    this.#batch = null;
    this.#flushedAtMs = this.#deps.clock.now();
    batch.outcome.resolve(this.#propose(newTxnRequest({ leaseOps: batch.leaseOps })));
  }

  #propose(request: TxnRequest, context?: RequestContext): Promise<TxnOutcome> {
    const { server, proposals } = this.#deps;
    return server.readiness.isReady && server.featureLevel >= KV_LEVEL
      ? proposals.propose(request, context ?? NO_CALLER)
      : this.#proposeWhenReady(request, context);
  }

  async #proposeWhenReady(request: TxnRequest, context?: RequestContext): Promise<TxnOutcome> {
    const { server, proposals } = this.#deps;
    await awaitFeatureLevel(server, KV_LEVEL, context);
    return proposals.propose(request, context ?? NO_CALLER);
  }
}

/** Like `requireFeatureLevel`, but first waits for the replay of the WAL, until which the level is unknown. */
export async function awaitFeatureLevel(
  server: TxnProposerDeps["server"],
  level: number,
  context?: RequestContext,
): Promise<void> {
  if (!server.readiness.isReady) await waitUntilReady(server.readiness, context);
  requireFeatureLevel(server, level);
}

/** Returns 16 random hex digits. The v3 API shows an ID as an int64, which its clients expect to be positive. */
export function randomLeaseId(random: TxnProposerDeps["random"], isPositive: boolean): string {
  const halves = [isPositive ? 1 + random(2 ** 31 - 1) : random(2 ** 32), random(2 ** 32)];
  return halves.map((half) => half.toString(16).padStart(8, "0")).join("");
}

function leaseIn({ leases, txn }: TxnOutcome, position: number, id: string): Lease {
  const result = leases[position] ?? "lease-not-found";
  if (typeof result === "string") throw leaseError(result, id, txn.index);
  return result;
}
