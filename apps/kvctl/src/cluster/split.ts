// Detects endpoints that belong to different clusters. Import this file lazily.

import type { Member, SelfStats } from "@kv/client";
import { nullOnFailure } from "../errors/format-error.ts";
import type { Session } from "../connection/session.ts";
import { onOneLine } from "../io/escape.ts";
import { readRecoveryEpoch } from "./responses.ts";

/** What one endpoint reports about itself and its cluster. */
interface View {
  readonly endpoint: string;
  readonly clusterId: string | null;
  readonly members: readonly Member[];
  readonly epoch: number | null;
  readonly self: SelfStats | null;
}

/** Returns an error message if the endpoints that respond within `timeoutMs` are not one cluster, or else null. */
export async function describeSplit(session: Session, timeoutMs: number): Promise<string | null> {
  const { client, configured, clusterIds } = session;
  if (configured.length < 2) return null;
  const responses = await Promise.all(
    configured.map(async (endpoint): Promise<View[]> => {
      const [members, self] = await Promise.all([
        client.members.list({ endpoint, timeoutMs }).catch(nullOnFailure),
        client.stats.self({ endpoint, timeoutMs }).catch(nullOnFailure),
      ]);
      if (members === null) return [];
      const epoch = await readRecoveryEpoch(client, { endpoint, timeoutMs }).catch(nullOnFailure);
      return [{ endpoint, clusterId: clusterIds.get(endpoint) ?? null, members, self, epoch }];
    }),
  );
  const views = responses.flat();
  if (!views.some((a) => views.some((b) => a !== b && areSeparate(a, b)))) return null;
  const lines = views.map(({ endpoint, clusterId, members }) => {
    const names = members.map(({ id, name }) => name || id).join(",");
    return onOneLine(`  ${endpoint}: cluster=${clusterId ?? "unknown"} members=${names}`);
  });
  return ["The endpoints belong to different clusters:", ...lines.toSorted()].join("\n");
}

function areSeparate(a: View, b: View): boolean {
  if (a.clusterId !== null && b.clusterId !== null && a.clusterId !== b.clusterId) return true;
  // A gateway has no peer URLs and lists only itself.
  if (a.self === null || b.self === null || a.members.every(({ peerURLs }) => peerURLs.length === 0))
    return false;
  // Servers that bootstrap with the same settings, such as the defaults, get the same IDs.
  if (a.self.id === b.self.id) return a.self.startTime !== b.self.startTime;
  const { id, leaderInfo } = b.self;
  if (leaderInfo.leader === a.self.leaderInfo.leader) return false;
  // A forced new cluster keeps the cluster ID, but starts a new epoch.
  if (a.epoch !== null && b.epoch !== null && a.epoch !== b.epoch) return true;
  // Level 0 and older servers have no epoch, but the forced side has removed the other side's members.
  return !a.members.some((member) => member.id === id);
}
