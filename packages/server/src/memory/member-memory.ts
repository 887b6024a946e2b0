// Connects the memory budget of a member to the admission gate, to its peers and to the garbage collector.
//
// Only voters limit the cluster. A learner whose budget is too small for the keys stops, and cannot be promoted.

import { allocate, limitsFor, GcPacer } from "@kv/http/internal/memory";
import type { NodeId } from "@kv/raft";
import type { Member } from "../api/server-api.ts";
import type { MemberStatus } from "../api/status-api.ts";
import { ClusterDataError } from "../errors/fatal-errors.ts";
import { AdmissionGate } from "./admission-gate.ts";
import { MemoryBudget, type MemoryBudgetDeps } from "./budget.ts";
import { PeerBudgets, type PeerBudgetsDeps } from "./peer-budgets.ts";
import type { QuotaTable } from "./quota-table.ts";

/** Budgets within this ratio count as equal, because machines of one size report slightly different memory. */
const EQUAL_RATIO = 0.95;

/** How often a learner that is above its budget queries its peers. */
const RECHECK_MS = 1_000;

interface MemberMemoryDeps extends MemoryBudgetDeps, Omit<PeerBudgetsDeps, "peers" | "onStatus"> {
  readonly id: NodeId;
  readonly quotas: QuotaTable;
  /** All members, including this one. */
  readonly members: () => readonly Member[];
  readonly isLearner: (id: NodeId) => boolean;
  /** Receives the error with which this member must stop. */
  readonly onFatal: (error: unknown) => void;
}

/** The memory management of one member. */
export class MemberMemory {
  readonly budget: MemoryBudget;
  readonly gate: AdmissionGate;
  readonly pacer: GcPacer;
  readonly #peers: PeerBudgets;
  readonly #deps: MemberMemoryDeps;
  #recheckAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: MemberMemoryDeps) {
    this.#deps = deps;
    const peers = (): readonly Member[] => deps.members().filter(({ id }) => id !== deps.id);
    this.#peers = new PeerBudgets({ ...deps, peers, onStatus: (status) => this.#checkOwnSize(status) });
    const voters = peers().filter(({ id }) => !deps.isLearner(id));
    this.budget = new MemoryBudget(deps, Array<null>(voters.length).fill(null));
    this.gate = new AdmissionGate(deps.store, deps.quotas, this.budget);
    this.pacer = new GcPacer(deps.limits.residentBytes);
  }

  /** Follows membership changes, reclaims memory and paces GC. Call it several times per second. */
  tick(): void {
    const { id, store, members, isLearner, now } = this.#deps;
    store.reclaim();
    this.pacer.tick();
    this.gate.tick();
    this.#updateLimits();
    this.budget.fitHistory();
    if (store.treeBytes > this.budget.limit.keysBytes && isLearner(id) && now() >= this.#recheckAtMs) {
      this.#recheckAtMs = now() + RECHECK_MS;
      for (const member of members()) if (member.id !== id) this.#peers.invalidate(member.id);
    }
    if (this.#peers.hasPendingQueries) void this.#refresh();
  }

  /** Queries the budget of a peer that has opened a stream. */
  peerConnected(id: NodeId): void {
    this.#peers.invalidate(id);
    void this.#refresh();
  }

  /** Whether a learner has reported a budget that is too small for the keys. */
  isTooSmall(learner: NodeId): boolean {
    const budgetBytes = this.#peers.get(learner);
    const keys = { usedBytes: this.#deps.store.treeBytes, budgetBytes: this.budget.limit.keysBytes };
    return budgetBytes !== null && cannotHold(budgetBytes, keys);
  }

  async #refresh(): Promise<void> {
    await this.#peers.refresh();
    this.#updateLimits();
  }

  #updateLimits(): void {
    const { id: own, members, isLearner } = this.#deps;
    const counted = members().filter(({ id }) => id === own || !isLearner(id));
    const budgetOf = ({ id }: Member): number | null =>
      id === own ? this.budget.advertisedBytes : this.#peers.get(id);
    const others = counted.filter(({ id }) => id !== own);
    this.budget.setPeers(others.map(budgetOf), members().length - counted.length);
    const known = counted.filter((member) => budgetOf(member) !== null);
    const smallest = known.filter((member) => budgetOf(member)! * EQUAL_RATIO <= this.budget.sharedBytes);
    this.budget.limitedBy = smallest.length < known.length ? smallest : [];
  }

  /**
   * Stops this member if it is a learner and cannot hold the leader's keys. The local state does not decide: it is empty
   * before the first snapshot, and may lack a later promotion or deletion.
   */
  #checkOwnSize({ role, learners, capacity }: MemberStatus): void {
    const keys = capacity?.memory;
    if (role !== "leader" || learners?.includes(this.#deps.id) !== true) return;
    if (!keys || !cannotHold(this.budget.advertisedBytes, keys)) return;
    this.#deps.onFatal(
      new ClusterDataError("this learner has too little memory for the cluster's keys", {
        code: "learner-too-small",
        usedBytes: keys.usedBytes,
        limitBytes: allocate(this.budget.advertisedBytes).keysBytes,
        ...limitsFor(keys.usedBytes, "clustered"),
      }),
    );
  }
}

/**
 * Reports whether a learner's budget is too small for the keys. A budget about as large as that of the voters never is,
 * because the keys can exceed the voters' budget too.
 */
function cannotHold(
  budgetBytes: number,
  keys: { readonly usedBytes: number; readonly budgetBytes: number },
): boolean {
  return allocate(budgetBytes).keysBytes < Math.min(keys.usedBytes, keys.budgetBytes * EQUAL_RATIO);
}
