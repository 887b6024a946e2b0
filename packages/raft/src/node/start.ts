// Starts a node with its state machine, raft state and configuration aligned at the same index.

import { fatal } from "../assert.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { RawNode } from "../raw-node.ts";
import type { ConfState } from "../types.ts";
import type { AsyncNodeOptions } from "./options.ts";
import { isPromise } from "./promises.ts";
import { releaseState } from "./snapshot-chunks.ts";

/**
 * The default limit for unacknowledged appends to one follower. After a rejection the leader resends all of them,
 * so a follower with a much larger window receives the raft log many times and may never catch up.
 */
const INFLIGHT_BYTES = 4 * 1024 * 1024;

/** A started RawNode and the state machine's applied index. */
export interface Started {
  readonly raft: RawNode;
  readonly applied: number;
  /** The configuration at `applied`. */
  readonly confState: ConfState;
  /** Resolves when the initial restore has finished. Null if no restore is in progress. */
  readonly restoring: Promise<void> | null;
}

/**
 * Starts raft at the state machine's applied index. Restores the snapshot if the state machine is older than
 * it.
 *
 * @throws {RaftError} E_CONFIG, or E_FATAL if the storage is corrupt or the restore fails.
 */
export function startRaft(options: AsyncNodeOptions): Started {
  const { memory } = options;
  const { applied: claimed = 0, confState: corrected, ...others } = options.raft;
  const { index } = memory.snapshot().meta;
  checkTerms(memory);
  catchUpCommit(memory, index);
  const isBehind = claimed < index;
  const applied = isBehind ? index : claimed;
  // Ignore a configuration from before the snapshot, because the state machine restarts from the snapshot.
  const isCorrected = corrected !== undefined && !isBehind;
  const raft = new RawNode({
    retrySnapshotOnUnreachable: options.transport.sendSnapshot === undefined,
    ...others,
    maxInflightBytes: others.maxInflightBytes ?? Math.max(INFLIGHT_BYTES, others.maxSizePerMsg ?? 0),
    ...(isCorrected ? { confState: corrected } : {}),
    applied,
    storage: memory,
    asyncStorageWrites: true,
  });
  if (isCorrected && applied === index) memory.correctConfState(raft.confState);
  const restoring = isBehind ? restore(options) : null;
  if (options.snapshotFiles !== undefined) releaseState(memory, options.snapshotFiles);
  const { confState } = raft;
  if (options.bootstrap !== undefined) raft.bootstrap(options.bootstrap);
  if (options.raft.readOnly === "lease") raft.elapse(0); // initial ticks are not real elapsed time
  raft.tick(options.initialTicks ?? 0);
  return { raft, applied, confState, restoring };
}

/**
 * Checks that terms never decrease along the log. With stale entries after newer ones, this member could vote
 * for a candidate that lacks committed entries.
 */
function checkTerms(memory: MemoryStorage): void {
  let reached = 0;
  for (let index = memory.firstIndex() - 1, last = memory.lastIndex(); index <= last; index++) {
    const term = memory.term(index);
    if (typeof term !== "number") continue;
    if (term < reached) {
      throw fatal(
        `entry ${index} has term ${term}, but follows an entry of term ${reached}: the storage must truncate the log at a batch's first index, and clear it for a received snapshot`,
      );
    }
    reached = term;
  }
}

/**
 * Raises the commit index to the snapshot's index. It is saved lazily, so the snapshot may reach the disk
 * first.
 */
function catchUpCommit(memory: MemoryStorage, snapshotIndex: number): void {
  const { hardState } = memory.initialState();
  if (hardState.commit < snapshotIndex) memory.setHardState({ ...hardState, commit: snapshotIndex });
}

function restore({ machine, memory }: AsyncNodeOptions): Promise<void> | null {
  try {
    const restoring = machine.restore(memory.snapshot());
    return isPromise(restoring) ? restoring : null;
  } catch (cause) {
    throw fatal("the state machine failed to restore the snapshot at startup", { cause });
  }
}
