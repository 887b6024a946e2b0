// Tracks WAL replay after a start. Until it is done, the applied state is older than what the member knew before.

import type { MemoryStorage, NodeId } from "@kv/raft";
import { pendingRemovals } from "../cluster/conf-change-fold.ts";
import { entriesAfter } from "../cluster/logged-members.ts";
import { changesAccounts } from "../entries/summary.ts";
import type { Bootstrapped } from "./bootstrapped.ts";

/** The progress of one member's replay. */
export class Replay {
  /** The commit index at startup, or the last initial conf change of a new cluster. */
  readonly lastIndex: number;
  /**
   * The index of the WAL's last account change after `lastIndex`, or 0. The WAL records the commit index only with a later
   * write, so the member may have confirmed that change before it crashed.
   */
  readonly openAccountIndex: number;
  readonly #removals: ReadonlySet<NodeId>;
  readonly #onDone: () => void;
  #isDone = false;

  /** `onDone` is called once, from `applied`. */
  constructor({ peers, memory }: Pick<Bootstrapped, "peers" | "memory">, onDone: () => void) {
    this.lastIndex = peers?.length ?? memory.initialState().hardState.commit;
    this.openAccountIndex = lastAccountChange(memory, this.lastIndex);
    this.#removals = pendingRemovals(memory);
    this.#onDone = onDone;
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** Whether replay is still running and its entries remove the member. */
  removes(id: NodeId): boolean {
    return !this.#isDone && this.#removals.has(id);
  }

  /** Records that the entries through `index` have been applied. */
  applied(index: number): void {
    if (this.#isDone || index < this.lastIndex) return;
    this.#isDone = true;
    this.#onDone();
  }
}

function lastAccountChange(log: MemoryStorage, after: number): number {
  if (after >= log.lastIndex()) return 0;
  return entriesAfter(after, log)?.findLast(changesAccounts)?.index ?? 0;
}
