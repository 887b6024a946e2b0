// Adds a voter in two steps: first as a learner, which is promoted once it has caught up (Ongaro's
// thesis §4.2.1). A new voter with an empty log would delay commits, and a broken one could cause quorum loss.

import { RaftError } from "../errors.ts";
import { ConfChangeType, type ConfChange, type ConfState, type NodeId } from "../types.ts";
import { Waiter, type WaitOptions } from "./waiter.ts";
import type { Parts } from "./wiring.ts";

/** Options for `addMember`. `timeoutMs` covers the whole operation and defaults to 60 seconds. */
export interface AddMemberOptions extends WaitOptions {
  /** Passed to the state machine with both configuration changes. */
  readonly context?: Uint8Array;
}

const DEFAULT_TIMEOUT_MS = 60_000;

/** Adds a learner, waits for it to catch up, and promotes it to voter. */
export async function addMember(
  parts: Parts,
  propose: (change: Omit<ConfChange, "id">, options: WaitOptions) => Promise<ConfState>,
  nodeId: NodeId,
  { context, signal, timeoutMs = DEFAULT_TIMEOUT_MS }: AddMemberOptions,
): Promise<ConfState> {
  const { raft, clock } = parts;
  const deadline = clock.now() + timeoutMs;
  const limits = (): WaitOptions => ({
    timeoutMs: Math.max(0, deadline - clock.now()),
    ...(signal === undefined ? {} : { signal }),
  });
  const change = { nodeId, context: context ?? null };
  if (raft.confState.voters.includes(nodeId)) return raft.confState;
  if (!raft.confState.learners.includes(nodeId)) {
    await propose({ ...change, type: ConfChangeType.AddLearner }, limits());
  }
  await waitForCatchUp(parts, nodeId, limits);
  return propose({ ...change, type: ConfChangeType.AddNode }, limits());
}

// Waits in rounds. A round ends when the learner has every entry that existed at its start. The learner has
// caught up once a round takes no longer than an election timeout.
async function waitForCatchUp(parts: Parts, id: NodeId, limits: () => WaitOptions): Promise<void> {
  const { raft, clock, tickMs, electionTicks, loop } = parts;
  let target = raft.status().lastIndex;
  let startMs = clock.now();
  for (;;) {
    // A stopped node still reports its last role, so this loop would keep the process alive.
    const error = loop.endError();
    if (error !== null) throw error;
    const { progress, lastIndex, lead } = raft.status();
    const match = progress?.[id]?.match;
    // Not E_PROPOSAL_DROPPED: a caller that retries on that code would re-add a member that was just removed.
    if (progress !== null && match === undefined)
      throw new RaftError("E_CONF_CHANGE", `${id} was removed before it caught up`);
    if (match === undefined) {
      const message = `${id} is still a learner: this node is no longer the leader`;
      throw new RaftError("E_PROPOSAL_DROPPED", message, { details: { lead } });
    }
    if (match >= target) {
      if (clock.now() - startMs <= electionTicks * tickMs) return;
      target = lastIndex;
      startMs = clock.now();
    }
    const nextTick = new Waiter<void>(clock, limits(), () => {
      const reason =
        match === 0 ? "it has not responded" : `it has replicated up to index ${match} of ${lastIndex}`;
      return new RaftError(
        "E_UNAVAILABLE",
        `${id} is still a learner: ${reason}. Call addMember again to retry`,
      );
    });
    const cancel = clock.after(tickMs, () => nextTick.resolve());
    await nextTick.promise.finally(cancel);
  }
}
