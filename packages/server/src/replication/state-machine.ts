// The state machine that the raft driver calls with committed entries and snapshots.

import { EntryType } from "@kv/raft";
import type { AsyncStateMachine } from "@kv/raft/node";
import type { Store } from "@kv/store";
import { stateOf } from "@kv/wal/internal";
import type { Applier } from "../apply/applier.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { MemberMemory } from "../memory/member-memory.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Replay } from "./replay.ts";
import type { Snapshots } from "./snapshots.ts";
import type { Proposers } from "./stack-parts.ts";

const NO_RESULTS: readonly unknown[] = Object.freeze([]);

/** Deleting this many keys with one entry takes about 200 ms. */
const BLOCKING_FILES = 20_000;

interface MachineParts {
  readonly store: Store;
  readonly cluster: Cluster;
  readonly applier: Applier;
  readonly replay: Replay;
  readonly snapshots: Snapshots;
  readonly memory: MemberMemory;
  readonly proposers: Proposers;
}

export interface StateMachineDeps {
  readonly clock: Clock;
  readonly onApplied: () => void;
  /** Called when a snapshot from the leader has replaced the state. */
  readonly onRestored: (index: number) => void;
}

/** Creates the state machine. It yields no results, because the applier resolves waiters itself. */
export function stateMachine(
  { store, cluster, applier, replay, snapshots, memory, proposers }: MachineParts,
  { clock, onApplied, onRestored }: StateMachineDeps,
): AsyncStateMachine {
  let appliedTerm = 0;

  function applied(index: number): void {
    onApplied();
    noteTerm();
    replay.applied(index);
    // Take no snapshots during replay: the entries are already on disk, and snapshots would delay startup.
    if (replay.isDone) snapshots.applied(index);
  }

  function noteTerm(): void {
    const { term } = applier;
    if (term === appliedTerm) return;
    appliedTerm = term;
    // Nothing can be proposed from inside raft's loop, so defer.
    clock.defer(() => {
      proposers.requests.termBegan(term);
      proposers.membership.termBegan(term);
    });
  }

  return {
    apply: (entries) => {
      applier.apply(entries);
      memory.pacer.allocated(snapshots.logged(entries));
      const last = entries.at(-1);
      // After a conf change entry, the state is incomplete until `applyConfChange` has run.
      if (last?.type === EntryType.Normal) applied(last.index);
      return NO_RESULTS;
    },
    mayBlock: () => store.fileCount > BLOCKING_FILES,
    applyConfChange: (change) => applier.applyConfChange(change),
    restore: async (snapshot) => {
      const { meta } = snapshot;
      // Restore incrementally, so that heartbeats continue. Reads see the old state meanwhile.
      await store.recoverInSlices(stateOf(snapshot), {
        pause: () => new Promise((resolve) => clock.defer(resolve)),
      });
      cluster.recover();
      applier.restored(meta);
      onRestored(meta.index);
    },
  };
}
