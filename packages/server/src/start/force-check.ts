// Safety checks for --force-new-cluster. If the old cluster still runs, the forced member tells its members
// that they were removed. They stop, and whatever they committed without it is lost. This happens if the flag
// stays in a service's configuration after a restore, or is used in an attempt to repair one member.

import { join } from "node:path";
import type { Entry, NodeId } from "@kv/raft";
import { attributesPath } from "../cluster/cluster.ts";
import type { ServerConfig } from "../config/config.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import type { Logger } from "../runtime/logger.ts";
import type { Member } from "../api/server-api.ts";
import type { StartContext } from "./bootstrap.ts";
import { pollPeers, probePeers, type ProbeContext } from "../cluster/probe-peers.ts";
import { lookUpNames } from "./wait-for-dns.ts";
import { mentionsPath } from "../entries/summary.ts";
import { decideStart, enforce, hasStarted, livePeers, type LocalMembership } from "../guards/decide-start.ts";

/**
 * This file exists if the last start had the flag. Without it, a member that boots before its peers, as after
 * a power loss, would destroy the cluster that has grown around it.
 */
const MARKER = "forced-new-cluster";
const POLL_INTERVAL_MS = 250;
/** Machines that are restored together do not start at the same moment. */
const SPLIT_BRAIN_POLL = { attempts: 20, intervalMs: 1_000 };

/**
 * Returns false if the flag is left over from the previous start and must be ignored. Otherwise waits for
 * peers that are starting at the same time, and for their election. `committed` follows the snapshot.
 *
 * @throws {StartError} `E_BOOTSTRAPPED` if the old cluster is running.
 */
export async function mayForceNewCluster(
  stored: LocalMembership,
  committed: readonly Entry[],
  { config, paths, fileSystem, logger, clock }: StartContext,
): Promise<boolean> {
  const self = stored.members.filter(({ id }) => id === stored.id);
  const others = stored.members.filter(({ id }) => id !== stored.id);
  if (others.length === 0) return true;
  const hasRun = (member: Member): boolean =>
    hasStarted(member) || committed.some((entry) => mentionsPath(entry, attributesPath(member.id)));
  const isFlagRepeated =
    self.length > 0 && others.some(hasRun) && (await fileSystem.status(join(paths.member, MARKER))) !== null;
  const local = { ...stored, isFlagRepeated };
  if (isFlagRepeated) await lookUpNames(self.flatMap(({ peerUrls }) => peerUrls));
  // This process does not respond before it has started, so a response at its URLs comes from another one.
  const probes = await probePeers(isFlagRepeated ? self : [], "status", config);
  const decision = decideStart("force", local, probes);
  enforce(decision, logger);
  if (decision?.action === "ignore-flag") return false;

  // The check takes seconds. An operator who interrupts it must know that nothing has been forced yet.
  logger.notice("checking that the other members are down before forcing a new cluster");
  await lookUpNames(stored.members.flatMap(({ peerUrls }) => peerUrls));
  const startMs = clock.now();
  while (self.length > 0) {
    probes.push(...(await probePeers(others, "status", config)));
    enforce(decideStart("force", local, probes), logger);
    const electionTimeouts = livePeers(stored.id, probes).size > 0 ? 6 : 3;
    if (clock.now() - startMs >= electionTimeouts * config.electionMs) break;
    await new Promise<void>((resolve) => clock.after(POLL_INTERVAL_MS, resolve));
  }
  probes.push(...(await probePeers(stored.members, "cluster", config)));
  enforce(decideStart("force", local, probes), logger);
  return true;
}

/**
 * Records in the data directory whether this start used --force-new-cluster. A failure does not stop the
 * start.
 */
export async function updateForceMarker({ config, paths, fileSystem, logger }: StartContext): Promise<void> {
  const path = join(paths.member, MARKER);
  try {
    if (config.forceNewCluster === ((await fileSystem.status(path)) !== null)) return;
    if (config.forceNewCluster) await (await fileSystem.open(path, "create", 0o600)).close();
    else await fileSystem.remove(path);
    await fileSystem.syncDirectory(paths.member);
  } catch (error) {
    const fields = { code: "force-marker-failed", path, reason: reasonOf(error) };
    logger.warn("cannot record whether --force-new-cluster was set", fields);
  }
}

/** Selects the members of the old cluster that {@link detectSplitBrain} probes. */
export function previousPeers(
  id: NodeId,
  members: readonly Member[],
  config: Pick<ServerConfig, "advertiseClientUrls" | "initialAdvertisePeerUrls">,
): readonly Member[] {
  if (members.some((member) => member.id === id)) return members.filter((member) => member.id !== id);
  // A backup has a new ID. If it replaces no member's URLs, it is a trial that no client will reach.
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
