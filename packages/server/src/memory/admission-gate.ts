// Admission control: rejects a write or a lease grant that would exceed a quota or the memory budget. The budget is the
// quota of the whole store, so both count the same growth. Both admit a write that adds nothing, and both give the
// claims of queue items an allowance (queue-claim.ts).
//
// Only the member that receives a request decides, before it proposes the request. Committed entries are always applied,
// so the gate never makes replicas diverge. It counts its own proposals in flight but not those of other members, so
// each member can hand out the same headroom. Under each limit, a request takes one of two paths:
//
// - If the limit has headroom for the worst case of this request and of all others in flight, the request passes without
//   a look at the store.
// - Otherwise the gate measures its growth, and admits it if that fits or is not positive. The measurement may credit
//   keys that the request overwrites or deletes, so the request carries guards for them (growth-guards.ts).
//
// Hot path: `isNegligible`, `admit`, `reserve` and `release`, at most one call each per write.

import { ChurnMap } from "@kv/http/internal/runtime";
import { assert } from "@kv/shared/assert";
import type { EtcdError, Store, TxnCheck } from "@kv/store";
import { LEASE_BYTES } from "@kv/store/internal";
import type { Branch } from "../entries/changes.ts";
import { isV2Request, kindOf, type Proposal } from "../entries/kinds.ts";
import { solePutOf } from "../entries/v3/v3-request.ts";
import { rejection } from "../errors/rejection.ts";
import type { Limit, MemoryBudget } from "./budget.ts";
import { GrowthGuards } from "./growth-guards.ts";
import { ClaimAllowance, isQueueClaim } from "./queue-claim.ts";
import type { Quota, QuotaTable } from "./quota-table.ts";
import { freedByRanges } from "./range-credit.ts";
import { escapeGrowth, growthBound, subtreeGrowth, type Assumptions } from "./subtree-growth.ts";

/** A write within these lengths adds a few KiB at most, including its parent directories. */
const NEGLIGIBLE_UNITS = { path: 64, value: 512 };

/** One gRPC connection can have thousands of writes in flight, so they are counted once this many proposals wait. */
const NEGLIGIBLE_PENDING_MAX = 128;

/** What a request adds under one limit, in bytes or leases. */
interface Charge {
  readonly limit: Limit;
  /** The most that it can add. */
  worstCase: number;
  /** What it is expected to add, or null if it has not been measured. */
  growth: number | null;
}

/** An admitted request. */
export interface Admission {
  /** The request is charged for the branch that grows most. */
  readonly branches: readonly Branch[];
  readonly grantCount: number;
  readonly charges: readonly Charge[];
  /**
   * The checks that must hold when the request is applied. Null if the request fits even in the worst case.
   */
  guards: readonly TxnCheck[] | null;
}

/** The gate of one member. */
export class AdmissionGate {
  readonly #store: Store;
  readonly #table: QuotaTable;
  readonly #budget: MemoryBudget;
  readonly #claims = new ClaimAllowance((limit) => this.#used(limit));
  /** The proposals in flight by ID. They are measured only if a later request needs it. */
  readonly #unmeasured = new ChurnMap<number, Admission>();
  readonly #measured = new ChurnMap<number, Admission>();

  constructor(store: Store, table: QuotaTable, budget: MemoryBudget) {
    this.#store = store;
    this.#table = table;
    this.#budget = budget;
  }

  /**
   * Whether a request may skip the gate, which saves about 2% of its CPU time. That holds for a small write while there
   * is no quota and half of the budget is free. The connection limit bounds the total of such v2 writes in flight.
   */
  isNegligible(request: Proposal, pendingCount: number = 0): boolean {
    if (!isSmall(request) || (request.method === "V3" && pendingCount >= NEGLIGIBLE_PENDING_MAX))
      return false;
    const { quota } = this.#budget;
    return !this.#table.refresh() && this.#usedWith(quota, quota.worstCase) < quota.limit / 2;
  }

  /** Returns the admission to `reserve`, or the rejection. `isRetry` means that the request's guards have failed. */
  admit(request: Proposal, isRetry: boolean = false): Admission | EtcdError {
    const admission = this.#worstCaseOf(request);
    let guards: GrowthGuards | null = null;
    for (const charge of admission.charges) {
      const { limit, worstCase } = charge;
      if (worstCase === 0 || this.#usedWith(limit, limit.worstCase) + worstCase <= limit.limit) continue;
      guards ??= new GrowthGuards(this.#store, isRetry);
      const error = this.#admitMeasured(request, admission, charge, guards);
      if (error !== null) return error;
    }
    if (guards !== null) admission.guards = guards.checks();
    return admission;
  }

  /** Counts an admitted request until `release`. */
  reserve(id: number, admission: Admission): void {
    assert(!this.isReserved(id), "a proposal has one reservation");
    for (const { limit, worstCase, growth } of admission.charges) {
      limit.worstCase += worstCase;
      limit.reserved += growth ?? 0;
    }
    this.#unmeasured.set(id, admission);
  }

  isReserved(id: number): boolean {
    return this.#unmeasured.has(id) || this.#measured.has(id);
  }

  /** Ends a reservation, if there is one. Call it when the proposal is applied or is known to be lost. */
  release(id: number): void {
    if (this.#unmeasured.size + this.#measured.size === 0) return;
    let proposals = this.#unmeasured;
    const admission = proposals.get(id) ?? (proposals = this.#measured).get(id);
    if (admission === undefined) return;
    proposals.delete(id);
    const isIdle = this.#unmeasured.size + this.#measured.size === 0;
    for (const { limit, worstCase, growth } of admission.charges) {
      limit.worstCase -= worstCase;
      limit.reserved -= growth ?? 0;
      assert(limit.reserved >= 0, "a proposal releases no more than it has reserved");
      assert(limit.reserved <= limit.worstCase, "the measured growth in flight is within its worst case");
      assert(!isIdle || limit.worstCase === 0, "an idle gate has nothing reserved");
    }
  }

  /**
   * Resets the allowance for queue claims under the limits that are no longer exceeded. Call it several times per
   * second.
   */
  tick(): void {
    this.#claims.tick();
  }

  #worstCaseOf(request: Proposal): Admission {
    const kind = kindOf(request);
    const branches = kind.branchesOf(request, this.#store);
    let boundBytes = 0;
    for (const { changes } of branches) boundBytes = Math.max(boundBytes, growthBound(changes));
    const charges: Charge[] = [];
    const hasQuotas = this.#table.refresh();
    if (hasQuotas) {
      const quotas: Quota[] = [];
      for (const { changes } of branches)
        for (const { op, path } of changes) if (op !== "delete") this.#table.covering(path, quotas);
      for (const limit of quotas) charges.push({ limit, worstCase: boundBytes, growth: null });
    }
    const owners = kind.grantOwnersOf(request);
    const grantCount = owners.length;
    for (const owner of owners) {
      const limit = hasQuotas && owner !== null ? this.#table.find("leases", owner) : undefined;
      if (limit !== undefined) charges.push({ limit, worstCase: 1, growth: null });
    }
    const memory = {
      limit: this.#budget.quota,
      worstCase: boundBytes + grantCount * LEASE_BYTES,
      growth: null,
    };
    // A push onto an empty array would allocate 17 slots.
    return {
      branches,
      grantCount,
      charges: charges.length === 0 ? [memory] : [...charges, memory],
      guards: null,
    };
  }

  #admitMeasured(
    request: Proposal,
    admission: Admission,
    charge: Charge,
    guards: GrowthGuards,
  ): EtcdError | null {
    const { limit } = charge;
    if (limit.kind === "memory") this.#store.reclaim();
    let growth = 0;
    for (const branch of admission.branches) {
      const assumptions: Assumptions = { parents: [], overwritten: [], shrunk: [], deleted: [], freed: [] };
      const predicted = this.#measure(admission, branch, limit, assumptions);
      const freesBytes =
        assumptions.shrunk.length + assumptions.deleted.length + assumptions.freed.length > 0;
      const hasAllowance = freesBytes && this.#used(limit) <= this.#claims.ceilingBytes(limit);
      growth = Math.max(growth, guards.add(branch.changes, assumptions, predicted, hasAllowance));
    }
    assert(growth <= charge.worstCase, "the measured growth of a request is within its worst case");
    charge.growth = charge.worstCase = growth;
    if (growth === 0) return null;
    const isClaim =
      limit.kind !== "leases" &&
      admission.branches.every(({ changes }) => isQueueClaim(request, changes, this.#store.usage));
    const ceiling = isClaim ? this.#claims.ceilingBytes(limit) : limit.limit;
    const fitsWhenIdle = this.#used(limit) + growth <= ceiling;
    if (fitsWhenIdle) {
      this.#measureInFlight();
      if (this.#usedWith(limit, limit.reserved) + growth <= ceiling) return null;
    }
    return this.#reject(limit, growth, fitsWhenIdle);
  }

  #measure({ grantCount }: Admission, branch: Branch, limit: Limit, assumptions?: Assumptions): number {
    if (limit.kind === "leases") return 1;
    const { usage } = this.#store;
    // Above this ceiling, no later delete can make the request fit.
    const ceilingBytes = limit.limit + this.#used(limit);
    let growthBytes = subtreeGrowth(usage, limit.path, branch.changes, ceilingBytes, assumptions);
    const freed = freedByRanges(this.#store, limit.path, branch);
    for (const { sizeBytes } of freed) growthBytes -= sizeBytes;
    if (assumptions !== undefined) assumptions.freed = freed;
    if (limit.kind === "bytes") return growthBytes;
    return growthBytes + grantCount * LEASE_BYTES + escapeGrowth(usage, branch.changes);
  }

  /**
   * Measures the proposals in flight that passed without a measurement, and adds their growth to `reserved` of each
   * limit.
   */
  #measureInFlight(): void {
    for (const [id, admission] of this.#unmeasured) {
      for (const charge of admission.charges) {
        if (charge.growth !== null) continue;
        charge.growth = Math.max(
          0,
          ...admission.branches.map((branch) => this.#measure(admission, branch, charge.limit)),
        );
        charge.limit.reserved += charge.growth;
      }
      this.#measured.set(id, admission);
    }
    this.#unmeasured.clear();
  }

  /**
   * Returns the usage including proposals in flight. For the memory budget, it assumes that every member has
   * the same amount in flight, because exceeding the budget risks OOM.
   */
  #usedWith(limit: Limit, inFlight: number): number {
    return this.#used(limit) + inFlight * (limit.kind === "memory" ? this.#budget.memberCount : 1);
  }

  #used(limit: Limit): number {
    return limit.kind === "memory" ? this.#store.treeBytes : this.#table.used(limit);
  }

  #reject(limit: Limit, growth: number, fitsWhenIdle: boolean): EtcdError {
    if (limit.kind === "memory") {
      this.#budget.countRejection(growth);
      const names = this.#budget.limitedBy.map(({ id, name }) => `${id} (${name})`).join(", ");
      const detail = names === "" ? "" : `; the limit is set by ${names}`;
      return rejection(
        fitsWhenIdle ? "overloaded" : "memory",
        `etcdserver: memory is nearly full: delete keys or raise the memory limit of the members${detail}`,
      );
    }
    this.#table.countRejection(limit);
    const use = `${this.#used(limit) + limit.reserved} of ${limit.limit} ${limit.kind} are in use`;
    return rejection(
      "quota",
      limit.kind === "bytes"
        ? `the write exceeds the quota of ${limit.name}: ${use}, and it needs ${growth}`
        : `the grant exceeds the quota of user ${limit.name}: ${use}`,
    );
  }
}

function isSmall(request: Proposal): boolean {
  const { path, value } = NEGLIGIBLE_UNITS;
  if (isV2Request(request)) return request.path.length <= path && request.val.length <= value;
  const put = request.method === "V3" ? solePutOf(request) : undefined;
  return put !== undefined && put.key.length <= path && put.value.length <= value;
}
