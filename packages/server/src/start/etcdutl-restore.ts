// Converts a data directory that `etcdutl snapshot restore` has written from one of kv's snapshots, so that a runbook
// for etcd also restores kv. The result is that of `kvctl restore`, except that the leases survive, as in etcd.
//
// The conversion first saves the members in a state file, and removes the database after it has written everything else.
// An interrupted conversion therefore starts again.

import { isUnused, unusable, type EtcdutlRestore } from "../datadir/etcdutl-files.ts";
import { marker } from "../datadir/markers.ts";
import { restoreState, type Membership } from "../datadir/restore.ts";
import { BackupError } from "../maintenance/backup-format.ts";
import type { StartContext } from "./context.ts";

/** What etcdutl uses without `--initial-cluster`. */
const DEFAULT_PEER_URL = "http://localhost:2380";

/** @throws {StartError | WalError} */
export async function convertRestored(
  { restored, positions, database }: EtcdutlRestore,
  context: StartContext,
): Promise<void> {
  const { config, logger } = context;
  const { store, header } = database;
  const membership = membershipOf(restored, context);
  const initialClusterToken = restored.members.map(({ id }) => id).join();
  const options = { dataDir: config.dataDir, walDir: config.walDir ?? "", initialClusterToken };
  // etcdutl writes other bytes on each member, so the header identifies the snapshot.
  const loaded = { store, header, sha256: JSON.stringify(header), keepsLeases: true };
  const file = marker(context, "restored-members");
  const mayReplace = async (): Promise<boolean> => {
    if (!(await isUnused(positions, context))) return false;
    await file.write(restored);
    return true;
  };
  try {
    const deps = { ...context, membership, mayReplace };
    const { clusterId, memberId } = await restoreState(async () => loaded, options, deps);
    await file.remove();
    logger.notice("converted the snapshot that etcdutl restored", {
      takenAt: header.time,
      clusterId,
      memberId,
    });
  } catch (error) {
    throw error instanceof BackupError ? unusable(error.message) : error;
  }
}

/**
 * Finds this member among etcdutl's, which have no names. Returns undefined for etcdutl's default member, so that the
 * directory gets the checks of one that was restored without `--initial-cluster`.
 */
function membershipOf(
  { members, ownId }: EtcdutlRestore["restored"],
  { config }: StartContext,
): Membership | undefined {
  if (members.length === 1 && members[0]?.peerUrls.join() === DEFAULT_PEER_URL) return undefined;
  const advertised = members.find(
    ({ peerUrls }) =>
      members.length === 1 || peerUrls.some((url) => config.initialAdvertisePeerUrls.includes(url)),
  );
  const own = members.find(({ id }) => id === ownId) ?? advertised;
  if (own === undefined) throw unusable("no restored member has a URL of --initial-advertise-peer-urls");
  if (own !== (advertised ?? own))
    throw unusable(
      `it was restored for ${own.peerUrls.join()}, but kvd advertises another member's peer URL`,
    );
  return { own, members };
}
