// Connects the memory budget of a member to the admission gate, to its peers and to the garbage collector.

import type { NodeId } from "@kv/raft";
import { AdmissionGate } from "./admission-gate.ts";
import { MemoryBudget, type MemoryBudgetDeps } from "./budget.ts";
import { GcPacer } from "./gc-pacer.ts";
import { PeerBudgets, type PeerBudgetsDeps } from "./peer-budgets.ts";
import type { QuotaTable } from "./quota-table.ts";

/** The memory management of one member. */
export class MemberMemory {
  readonly budget: MemoryBudget;
  readonly gate: AdmissionGate;
  readonly pacer: GcPacer;
  readonly #peers: PeerBudgets;
  readonly #store: MemoryBudgetDeps["store"];

  constructor(deps: MemoryBudgetDeps & PeerBudgetsDeps & { readonly quotas: QuotaTable }) {
    this.#store = deps.store;
    this.#peers = new PeerBudgets(deps);
    this.budget = new MemoryBudget(deps, this.#peers.current());
    this.gate = new AdmissionGate(deps.store, deps.quotas, this.budget);
    this.pacer = new GcPacer(deps.limits.residentBytes);
  }

  /** Follows membership changes, reclaims memory and paces GC. Call it several times per second. */
  tick(): void {
    this.#store.reclaim();
    this.pacer.tick();
    this.gate.tick();
    this.budget.setPeers(this.#peers.current());
    if (this.#peers.hasPendingQueries) void this.#refresh();
  }

  /** Queries the budget of a peer that has opened a stream. */
  peerConnected(id: NodeId): void {
    this.#peers.invalidate(id);
    void this.#refresh();
  }

  async #refresh(): Promise<void> {
    await this.#peers.refresh();
    this.budget.setPeers(this.#peers.current());
  }
}
