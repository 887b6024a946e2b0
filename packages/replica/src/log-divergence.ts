// Detects that two members have unrelated raft logs. If a majority of the initial members lose their disks, they can
// create the cluster again under the same IDs. Raft compares only indexes and terms, which can then match by chance.

import { setTimeout as delay } from "node:timers/promises";
import type { Message } from "@kv/raft";
import type { ReplicaDriver } from "@kv/raft/replica";
import { DivergenceGuard, type Comparison } from "@kv/rafthttp/internal";
import { StartError } from "./errors.ts";
import type { Identity } from "./identity.ts";
import type { Settings } from "./options.ts";
import { isServing, type PeerStatus } from "./peer-api.ts";
import type { PeerDirectory } from "./peer-directory.ts";

/** Returns an error if both members know their cluster's first nonce, and the nonces differ. */
export function divergenceError(id: string, firstNonce: number | null, peer: PeerStatus): StartError | null {
  if (firstNonce === null || peer.firstNonce === null || peer.firstNonce === firstNonce) return null;
  return new StartError(
    "E_CLUSTER",
    `${id} and ${peer.id} have unrelated raft logs, because members with empty directories ` +
      "created the cluster again: replace this member, or stop all members and force a new cluster from the directory to keep",
  );
}

export interface DivergenceDeps {
  readonly identity: Identity;
  readonly logger: Settings["logger"];
  readonly replica: () => ReplicaDriver<never, unknown>;
  /** This member's log ID. */
  readonly firstNonce: () => number | null;
  readonly query: PeerDirectory["query"];
  readonly deliver: (message: Message) => void;
  readonly isStopped: () => boolean;
  readonly onError: (error: unknown) => void;
}

interface NonceComparison extends Comparison {
  readonly peer: string;
  readonly error: StartError | null;
}

/** Applies kvd's policy to the first nonce. */
export function divergenceGuard(deps: DivergenceDeps): DivergenceGuard<NonceComparison> {
  const { identity, logger, replica, firstNonce, query, onError } = deps;
  const warned = new Set<string>();
  return new DivergenceGuard({
    ...deps,
    id: identity.nodeId,
    learners: () => replica().node.appliedConfState.learners,
    peers: () => replica().members.flatMap(({ nodeId }) => (nodeId === identity.nodeId ? [] : nodeId)),
    async compare(nodeId) {
      const status = firstNonce() === null ? null : await query(nodeId, identity.nodeId);
      if (status === null) return null;
      const error = divergenceError(identity.id, firstNonce(), status);
      return { differs: error !== null, isServing: status.isServing, peer: status.id, error };
    },
    isServing: () => isServing(replica()),
    sleep: (delayMs) => delay(delayMs, undefined, { ref: false }),
    onDifference({ peer, error }, isStale) {
      if (isStale) return onError(error);
      if (!warned.has(peer))
        logger.warn("a peer has an unrelated raft log", { code: "peer-log-differs", peer });
      warned.add(peer);
    },
  });
}
