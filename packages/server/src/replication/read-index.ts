// Linearizable reads by ReadIndex, which costs a heartbeat round and no WAL write. etcd 2.3 does not know its
// messages, so the caller falls back to a QGET entry.

import { RaftError } from "@kv/raft";
import type { RaftStack } from "./raft-stack.ts";

/**
 * Waits until the local store has every write that was committed before the call. Returns false if ReadIndex
 * is unavailable, or if no quorum has confirmed the leader within `timeoutMs`.
 */
export async function tryReadIndex(
  { node, compatMode, leadership, transport }: RaftStack,
  timeoutMs: number,
): Promise<boolean> {
  if (compatMode.compat !== "modern") return false;
  // Like a pre-vote, the request travels only on a stream that the leader has opened.
  if (!leadership.isOwn && !transport.canReceivePreVote(leadership.leader)) return false;
  try {
    await node.read({ timeoutMs });
    return true;
  } catch (error) {
    if (error instanceof RaftError) return false;
    throw error;
  }
}
