// Looks for the old cluster after --force-new-cluster, while the forced member already runs.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { Member } from "../api/server-api.ts";
import { pollPeers, probePeers, type ProbeContext } from "../cluster/probe-peers.ts";
import type { ServerConfig } from "../config/config.ts";
import { decideStart, enforce } from "./decide-start.ts";

/** Machines that are restored together do not start at the same moment. */
const SPLIT_BRAIN_POLL = { attempts: 20, intervalMs: 1_000 };

/** Selects the members of the old cluster that {@link detectSplitBrain} probes. */
export function previousPeers(
  id: NodeId,
  members: readonly Member[],
  config: Pick<ServerConfig, "advertiseClientUrls" | "initialAdvertisePeerUrls">,
): readonly Member[] {
  if (members.some((member) => member.id === id)) return members.filter((member) => member.id !== id);
  // This member was restored from a backup, which gave it a new ID. If it has none of the old members' URLs, it is a
  // test restore that no client of the old cluster will reach, so no peer is probed.
  const ownUrls = new Set([...config.advertiseClientUrls, ...config.initialAdvertisePeerUrls]);
  const others = members.filter(
    (one) => ![...one.clientUrls, ...one.peerUrls].some((url) => ownUrls.has(url)),
  );
  return others.length === members.length ? [] : others;
}

/**
 * Logs an error if a second cluster runs at the old members' URLs after a forced start. Clients would see
 * different keys at each while all health checks pass. Never rejects.
 */
export async function detectSplitBrain(
  members: readonly Member[],
  context: ProbeContext,
  logger: Logger,
): Promise<void> {
  if (members.length === 0) return;
  const decision = await pollPeers(context, SPLIT_BRAIN_POLL, async () =>
    decideStart("forced", { ...context, members }, await probePeers(members, "status", context.config)),
  );
  enforce(decision, logger);
}
