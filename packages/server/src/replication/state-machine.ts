// The state machine that the raft driver calls with committed entries and snapshots. Hot path.

import { EntryType } from "@kv/raft";
import type { AsyncStateMachine } from "@kv/raft/node";
import { stateOf } from "@kv/wal/internal";
import type { Clock } from "../runtime/clock.ts";
import type { RaftStack } from "./raft-stack.ts";

const NO_RESULTS: readonly unknown[] = Object.freeze([]);

/** Deleting this many keys with one entry takes about 200 ms. */
const BLOCKING_FILES = 20_000;

type Parts = Pick<
  RaftStack,
  | "appliedAtMs"
  | "applier"
  | "cluster"
  | "membership"
  | "memory"
  | "proposals"
  | "replay"
  | "snapshots"
  | "store"
>;

export interface StateMachineDeps {
  readonly clock: Clock;
  readonly yieldLoop: () => Promise<void>;
  /** Called when a snapshot from the leader has replaced the state. */
  readonly onRestored: (index: number) => void;
}

/** Creates the state machine. It yields no results, because the applier resolves waiters itself. */
export function stateMachine(
  stack: Parts,
  { clock, yieldLoop, onRestored }: StateMachineDeps,
): AsyncStateMachine {
  let appliedTerm = 0;

  function applied(index: number): void {
    stack.appliedAtMs = clock.now();
    noteTerm();
    stack.replay.applied(index);
    // Take no snapshots during replay: the entries are already on disk, and snapshots would delay startup.
    if (stack.replay.isDone) stack.snapshots.applied(index);
  }

  function noteTerm(): void {
    const { term } = stack.applier;
    if (term === appliedTerm) return;
    appliedTerm = term;
    // Nothing can be proposed from inside raft's loop, so defer.
    clock.defer(() => {
      stack.proposals.termBegan(term);
      stack.membership.termBegan(term);
    });
  }

  return {
    apply: (entries) => {
      stack.applier.apply(entries);
      stack.memory.pacer.allocated(stack.snapshots.logged(entries));
      const last = entries.at(-1);
      // After a conf change entry, the state is incomplete until `applyConfChange` has run.
      if (last?.type === EntryType.Normal) applied(last.index);
      return NO_RESULTS;
    },
    mayBlock: () => stack.store.fileCount > BLOCKING_FILES,
    applyConfChange: (change) => stack.applier.applyConfChange(change),
    restore: async (snapshot) => {
      const { meta } = snapshot;
      // Restore incrementally, so that heartbeats continue. Reads see the old state meanwhile.
      await stack.store.recoverInSlices(stateOf(snapshot), { pause: yieldLoop });
      stack.cluster.recover();
      stack.applier.restored(meta);
      onRestored(meta.index);
    },
  };
}
