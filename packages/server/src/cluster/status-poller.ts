// Collects the status of all members. Uses the peer URLs, because members can always reach each other there
// and have the certificates for them.

import type { NodeId } from "@kv/raft";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/logger.ts";
import type { Member, MemberProbeResult } from "../api/server-api.ts";
import { probePeer, type ProbeOptions } from "./probe-peers.ts";
import { memberStatus, type StatusSource } from "./member-status.ts";

/** Members are probed at most this often, however many consoles are open. */
const CACHE_TTL_MS = 1_000;

/** Returns a function that reports each member's status by ID. It caches its result and never rejects. */
export function statusPoller(
  server: StatusSource & { readonly clusterId: NodeId; members(): readonly Member[] },
  {
    clock,
    logger,
    config,
    inactiveSince,
  }: {
    readonly clock: Clock;
    readonly logger: Logger;
    readonly config: ProbeOptions;
    readonly inactiveSince: (id: NodeId) => number | null;
  },
): () => Promise<ReadonlyMap<NodeId, MemberProbeResult>> {
  const probe = async (member: Member): Promise<[NodeId, MemberProbeResult]> => {
    const { id } = member;
    if (id === server.id) return [id, { isReachable: true, status: memberStatus(server, clock.unixMs()) }];
    // A member that now runs a different cluster counts as unreachable.
    const { status = null, error } = await probePeer(member, "status", {
      ...config,
      clusterId: server.clusterId,
    });
    if (error === undefined) return [id, { isReachable: true, status }];
    logger.debug("cannot get the status of a member", { member: id, reason: error });
    const lostAtMs = inactiveSince(id);
    return [
      id,
      { isReachable: false, status, ...(lostAtMs !== null && { lastSeenAgoMs: clock.now() - lostAtMs }) },
    ];
  };
  let startedAtMs = Number.NEGATIVE_INFINITY;
  let round: Promise<ReadonlyMap<NodeId, MemberProbeResult>>;
  return () => {
    if (clock.now() - startedAtMs < CACHE_TTL_MS) return round;
    startedAtMs = clock.now();
    round = Promise.all(server.members().map(probe)).then((results) => new Map(results));
    return round;
  };
}
