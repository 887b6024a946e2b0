// Recovers from a volume that returns after its member has replaced itself under --initial-cluster-state auto.
//
// The volume has the ID that the replacement removed, and the replacement's own data is gone or hidden under the
// mount. The member therefore moves the old data aside, so that its next start is empty and replaces it once more.

import { join } from "node:path";
import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { pathsOf, type FileSystem } from "@kv/wal";
import type { Member } from "../api/server-api.ts";
import type { MemberReport } from "../cluster/peer-reports.ts";
import {
  pollPeers,
  probeUrls,
  slowLinkOptions,
  startClock,
  type ProbeContext,
} from "../cluster/probe-peers.ts";
import { otherInitialUrls } from "../cluster/urls.ts";
import type { ServerConfig } from "../config/config.ts";
import type { Clock } from "../runtime/clock.ts";
import { findSuccessor } from "../guards/decide-auto.ts";
import { isInside } from "../datadir/inspect.ts";
import { marker, newNonce, recordReplacement } from "../datadir/markers.ts";

const POLL = { attempts: 40, intervalMs: 250 };

/** A peer has just reported the removal, so the first attempt rarely fails. */
const FAILED_ATTEMPTS_MAX = 3;

export interface RemovedMember {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  /** The members according to its own data. */
  readonly members: readonly Member[];
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly fileSystem: FileSystem;
  readonly random: (n: number) => number;
}

/** Moves the closed data aside if the cluster expects another member in its place. Returns whether it did. */
export async function setAsideIfReplaced(removed: RemovedMember): Promise<boolean> {
  const { id, clusterId, members, config, logger, fileSystem } = removed;
  if (config.initialClusterState !== "auto") return false;
  const known = members.flatMap((member) => (member.id === id ? [] : member.peerUrls));
  const urls = [...new Set([...known, ...otherInitialUrls(config)])];
  const context = {
    ...removed,
    clock: startClock(removed.clock, config),
    isCancelled: () => urls.length === 0,
  };
  const listedUrls = members.find((member) => member.id === id)?.peerUrls ?? [];
  const self = { id, name: config.name, peerUrls: [...config.initialAdvertisePeerUrls, ...listedUrls] };
  const successor = await pollSuccessor(context, self, async () =>
    (await probeUrls(urls, "join", slowLinkOptions(config))).flatMap(({ join: report }) =>
      report?.state === "member" && report.clusterId === clusterId ? [report] : [],
    ),
  );
  if (successor === null) return false;

  const paths = pathsOf(config.dataDir, { walDir: config.walDir ?? "" });
  const name = `replaced-${id}-${removed.clock.unixMs().toFixed(0)}`;
  if (!isInside(paths.member, paths.wal)) {
    // --wal-dir may be a mount point, so its segments move within it. The WAL ignores hidden names.
    const segments = (await fileSystem.list(paths.wal)).filter((file) => /^[^.].*\.wal/.test(file));
    await moveInto(fileSystem, paths.wal, segments, `.${name}`);
  }
  await moveInto(fileSystem, config.dataDir, ["member"], name);
  if (config.replaceEtcd3) await recordReplacement({ fileSystem, paths });
  // The contacts keep the empty member from bootstrapping a second cluster if its peers go down now.
  await marker({ fileSystem, paths }, "join-state").write({
    nonce: newNonce(removed.random),
    contacts: urls,
  });
  logger.warn("this data belongs to a member that was replaced; moved it aside to rejoin", {
    code: "replaced-data-moved",
    successor,
    path: join(config.dataDir, name),
  });
  return true;
}

/**
 * Queries the peers until they name a successor or the leader responds. A peer that is replaying its WAL reports
 * the removal before it lists the successor, so its first response is not final.
 */
export async function pollSuccessor(
  context: Pick<ProbeContext, "clock" | "isCancelled">,
  removed: Pick<Member, "id" | "name" | "peerUrls">,
  query: () => Promise<readonly MemberReport[]>,
): Promise<NodeId | null> {
  let failures = 0;
  const result = await pollPeers(context, POLL, async () => {
    const reports = await query();
    if (reports.length === 0) failures++;
    const successor = findSuccessor(removed, reports);
    const isFinal = successor !== null || reports.some(({ isLeader }) => isLeader);
    return isFinal || failures === FAILED_ATTEMPTS_MAX ? { successor } : null;
  });
  return result?.successor ?? null;
}

/** Durably moves some entries of a directory into a new subdirectory. */
async function moveInto(
  fileSystem: FileSystem,
  directory: string,
  entries: readonly string[],
  name: string,
): Promise<void> {
  const target = join(directory, name);
  await fileSystem.makeDirectory(target);
  for (const entry of entries) await fileSystem.rename(join(directory, entry), join(target, entry));
  await fileSystem.syncDirectory(target);
  await fileSystem.syncDirectory(directory);
}
