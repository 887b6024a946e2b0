// Counts the HTTP/2 input that waits in this process, and decides when connections narrow their streams.
//
// Flow control has one rule: no request waits for a window until this budget is short. A proxy such as HAProxy 2.6 stops
// reading a whole connection while one of its streams waits for a window, so each such wait risks a deadlock. Its
// settings do not identify it, so the rule applies to all clients.

import { FairShare } from "../../memory/fair-share.ts";
import { uploadBacklog } from "../../memory/upload-budget.ts";
import { BACKLOG, INPUT_POOL, WIDE_INPUT_BYTES } from "./limits.ts";

/** Counts the input of all streams, apart from the part that the upload backlog counts. */
export const inputBudget: FairShare = new FairShare(INPUT_POOL);

/** Replaces `WIDE_INPUT_BYTES` from a stall until the burst is over. Invariant: it is null or larger than that. */
let stallLimitBytes: number | null = null;

/** Whether the input exceeds `ratio` of its limit, or the objects of its buffers are about to fill the backlog. */
export function isInputShort(ratio: number): boolean {
  const isBacklogShort = uploadBacklog.total > BACKLOG.wideBytes;
  if (!isBacklogShort && inputBudget.total <= WIDE_INPUT_BYTES / 2) stallLimitBytes = null;
  if (stallLimitBytes !== null) return inputBudget.total > ratio * stallLimitBytes;
  return isBacklogShort || inputBudget.total > ratio * WIDE_INPUT_BYTES;
}

/**
 * Doubles the limit, which widens all connections. A proxy may send the input of a running call only after a waiting
 * call's, even on another connection. If the input then exceeds the budget, calls are rejected, which ends the stall.
 */
export function resolveStall(): void {
  stallLimitBytes = 2 * Math.max(WIDE_INPUT_BYTES, inputBudget.total);
}
