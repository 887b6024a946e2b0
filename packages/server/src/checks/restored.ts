// Checks the first start of a data directory from `kvctl restore`. It has a WAL, so it skips the checks of a
// new member, although it is one.

import type { Store } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { storedMembers } from "../cluster/cluster.ts";
import { NO_PEER_URLS } from "../cluster/placeholder-urls.ts";
import { otherInitialUrls } from "../cluster/urls.ts";
import { StartError } from "../errors.ts";
import { LAST_BACKUP_PATH } from "../maintenance/backups.ts";
import type { StartContext } from "../start/bootstrap.ts";
import { probePeer } from "../start/probe-peers.ts";
import { decideStart, enforce, hasStarted } from "./decide-start.ts";

/** Does nothing unless the directory is unchanged since a restore. @throws {StartError} */
export async function checkRestored(
  { metadata: { nodeId: id, clusterId }, log, snapshot }: OpenedStorage,
  store: Store,
  { config, logger }: StartContext,
): Promise<void> {
  if (log.entries.length > 0 || log.hardState.term !== snapshot?.meta.term) return;
  const members = storedMembers(store);
  if (store.peek(LAST_BACKUP_PATH) === null || members.some(hasStarted)) return;
  // Otherwise each machine that was restored this way would run as a cluster of its own.
  if (members[0]?.peerUrls[0] === NO_PEER_URLS[0] && otherInitialUrls(config).length > 0) {
    const message = "the data directory was restored as a single member, but --initial-cluster lists others";
    throw new StartError("E_CLUSTER_CONFIG", message, { fields: { code: "restored-as-single-member" } });
  }
  // A second restore of the same file yields the same IDs, without the votes that the member has cast since.
  const peers = members.filter((member) => member.id !== id);
  const probes = await Promise.all(peers.map((peer) => probePeer(peer, "cluster", config)));
  enforce(decideStart("restored", { id, clusterId, members }, probes), logger);
}
