// Detects that two members have unrelated raft logs. If a majority of the initial members lose their disks, they can
// create the cluster again under the same IDs. Raft compares only indexes and terms, which can then match by chance.

import { setTimeout as delay } from "node:timers/promises";
import { NONE, type MemoryStorage, type NodeId } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import { readMembership } from "@kv/raft/replica";
import { StartError } from "./errors.ts";
import type { PeerStatus } from "./peer-api.ts";
import type { PeerDirectory } from "./peer-directory.ts";

/** A new leader may not respond, or know its nonce, at first. An older version never reports one. */
const LEADER_POLL = { attempts: 30, intervalMs: 1_000 };

/** Returns an error if both members know their cluster's first nonce, and the nonces differ. */
export function divergenceError(id: string, firstNonce: number | null, peer: PeerStatus): StartError | null {
  if (firstNonce === null || peer.firstNonce === null || peer.firstNonce === firstNonce) return null;
  return new StartError(
    "E_CLUSTER",
    `${id} and ${peer.id} have unrelated raft logs, because members with empty directories ` +
      "created the cluster again: stop all members, and force a new cluster from the directory to keep",
  );
}

export interface LeaderCheckDeps {
  readonly id: string;
  /** The nonce that was stored at startup, if any. */
  readonly firstNonce: number | null;
  readonly node: RaftNode;
  readonly memory: MemoryStorage;
  readonly peers: Pick<PeerDirectory, "query">;
  readonly isStopped: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

/** Compares this member with each new leader. Raft continues meanwhile, so the check does not delay a failover. */
export function checkEachLeader(deps: LeaderCheckDeps): void {
  const { id, node, memory, peers, isStopped, onFatal } = deps;
  let { firstNonce } = deps;
  const check = async (leader: NodeId): Promise<void> => {
    // A member without a nonce has no history that could differ.
    firstNonce ??= (await readMembership(memory)).firstNonce;
    if (firstNonce === null) return;
    for (let i = 0; i < LEADER_POLL.attempts && node.leader === leader && !isStopped(); i++) {
      const status = await peers.query(leader, node.id);
      const error = status && divergenceError(id, firstNonce, status);
      if (error !== null) throw error;
      if (status?.firstNonce === firstNonce) return;
      await delay(LEADER_POLL.intervalMs, undefined, { ref: false });
    }
  };
  node.on("leader", ({ lead }) => {
    if (lead !== NONE && lead !== node.id) check(lead).catch(onFatal);
  });
}
