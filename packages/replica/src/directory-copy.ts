// Keeps a copy of a data directory from disturbing the cluster that it was copied from, and a directory from
// joining a cluster that was created again under the same ID.

import { ConfChangeType, EntryType, NONE } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import type { StoredMembership } from "@kv/raft/internal";
import { isOutvoted } from "@kv/rafthttp/internal";
import type { OpenedStorage } from "@kv/wal";
import { StartError } from "./errors.ts";
import type { Identity } from "./identity.ts";
import { divergenceError } from "./log-divergence.ts";
import type { Settings } from "./options.ts";
import { fetchStatus, STATUS_TIMEOUT_MS } from "./peer-api.ts";

/**
 * Whether this is the first start after `forceNewCluster`, which alone writes removals without an ID. The member
 * then needs a new cluster ID. Otherwise it would report their removal to the original members, which would stop.
 */
export function isNewlyForced({ log }: OpenedStorage): boolean {
  const last = log.entries.at(-1);
  if (last?.type !== EntryType.ConfChange || last.data === null) return false;
  const { id, type } = decodeConfChange(last.data);
  return type === ConfChangeType.RemoveNode && id === NONE;
}

/**
 * Checks that no other process runs as this member, at its configured URL or at one that it or a peer has stored.
 * Also checks that most voters do not have another log history. The caller must not serve its own
 * status yet.
 *
 * @throws {StartError} E_CLUSTER
 */
export async function checkRunningMembers(
  settings: Settings,
  { clusterId, id, nodeId }: Identity,
  { members, firstNonce }: StoredMembership,
): Promise<void> {
  const options = { tls: settings.tls, timeoutMs: STATUS_TIMEOUT_MS };
  const [visited, differing] = [new Set<string>(), new Set<string>()];
  const voters = members.filter(({ isLearner }) => !isLearner).map((member) => member.id);
  const visit = async (url: string | undefined): Promise<void> => {
    if (url === undefined || visited.has(url)) return;
    visited.add(url);
    const status = await fetchStatus(url, nodeId, options).catch(() => null); // members may be down
    if (status?.clusterId !== clusterId) return;
    const divergence = divergenceError(id, firstNonce, status);
    if (divergence !== null) {
      if (voters.includes(status.id) && isOutvoted(differing.add(status.id).size, voters.length))
        throw divergence;
      return;
    }
    const own = status.members.find((member) => member.id === id);
    if (own !== undefined && own.nodeId !== nodeId) return; // this member was replaced, and stops as removed
    if (status.id !== id) return visit(own?.address);
    throw new StartError(
      "E_CLUSTER",
      `${id} is already running at ${url}: to run a copy of its data, use backup and restoreBackup`,
    );
  };
  // A single member contacts no peer, so its copy is harmless.
  if (members.length > 1)
    await Promise.all([...settings.members.values(), ...members.map(({ address }) => address)].map(visit));
}
