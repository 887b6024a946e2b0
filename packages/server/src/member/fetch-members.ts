// Fetches the membership after an interrupted join. If the first start ends before the WAL has an entry, the
// next start knows no peers. A leader would still connect to it, but if its vote is needed, as when a cluster
// grows from one member to two, there is no leader until this member connects first.

import { otherInitialUrls } from "../cluster/urls.ts";
import type { Member } from "../api/server-api.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { pollPeers, probePeers, type ProbeContext } from "../cluster/probe-peers.ts";

/** Whether the member starts without any membership. Uncommitted entries do not count. */
export function knowsNoMembers({ peers, known, memory }: Bootstrapped): boolean {
  return peers === null && known.length === 0 && memory.initialState().hardState.commit === 0;
}

/**
 * Polls the peers in --initial-cluster until one lists the members of this cluster; null if cancelled. If this
 * member was removed in the meantime, it finds out when it connects.
 */
export async function pollMembers(context: ProbeContext): Promise<readonly Member[] | null> {
  const peers = otherInitialUrls(context.config).map((url) => ({ peerUrls: [url] }));
  if (peers.length === 0) return null;
  return pollPeers(context, { attempts: Infinity, intervalMs: 1_000 }, async () => {
    const clusters = (await probePeers(peers, "cluster", context.config)).map(({ cluster }) => cluster);
    return (
      clusters.find((one) => one?.clusterId === context.clusterId && one.members.length > 0)?.members ?? null
    );
  });
}
