// Safety checks for --force-new-cluster. If the old cluster still runs, the forced member tells its members
// that they were removed. They stop, and whatever they committed without it is lost. This happens if the flag
// stays in a service's configuration after a restore, or is used in an attempt to repair one member.

import type { Entry } from "@kv/raft";
import { attributesPath } from "../cluster/cluster.ts";
import type { Member } from "../api/server-api.ts";
import type { StartContext } from "./context.ts";
import { probePeers } from "../cluster/probe-peers.ts";
import { lookUpNames } from "./wait-for-dns.ts";
import { mentionsPath } from "../entries/summary.ts";
import { decideStart, enforce, hasStarted, livePeers, type LocalMembership } from "../guards/decide-start.ts";
import { hasMarker } from "../datadir/markers.ts";

const POLL_INTERVAL_MS = 250;

/**
 * Returns false if the flag is left over from the previous start and must be ignored. Otherwise waits for
 * peers that are starting at the same time, and for their election. `committed` follows the snapshot.
 *
 * @throws {StartError} `E_BOOTSTRAPPED` if the old cluster is running.
 */
export async function mayForceNewCluster(
  stored: LocalMembership,
  committed: readonly Entry[],
  context: StartContext,
): Promise<boolean> {
  const { config, logger, clock } = context;
  const self = stored.members.filter(({ id }) => id === stored.id);
  const others = stored.members.filter(({ id }) => id !== stored.id);
  if (others.length === 0) return true;
  const hasRun = (member: Member): boolean =>
    hasStarted(member) || committed.some((entry) => mentionsPath(entry, attributesPath(member.id)));
  const isFlagRepeated =
    self.length > 0 && others.some(hasRun) && (await hasMarker(context, "forced-new-cluster"));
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
