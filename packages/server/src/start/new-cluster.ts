// Bootstraps a new cluster. Every member derives the same IDs and the same first entries from
// --initial-cluster, without coordination.

import { compareNodeIds } from "@kv/raft";
import { decideStart, enforce } from "../checks/decide-start.ts";
import { clusterId, encodeMemberContext, memberId, newMember } from "../cluster/member.ts";
import {
  formatInitialCluster,
  otherInitialUrls,
  parseInitialCluster,
  sameUrls,
  UrlError,
} from "../cluster/urls.ts";
import type { ServerConfig } from "../config.ts";
import { StartError, type ErrorFields } from "../errors.ts";
import type { Logger } from "../logger.ts";
import type { StartPlan } from "./bootstrap.ts";
import { probePeer, type PeerProbe } from "./probe-peers.ts";
import { waitForNames } from "./wait-for-dns.ts";

/** A restarting peer lists its members once it has a leader, or after some seconds without one. */
const RESTARTING_PEER_TIMEOUT_MS = 10_000;

/** Validates the initial cluster, computes its IDs and checks that it is not running. @throws {StartError} */
export async function planNewCluster(config: ServerConfig, logger: Logger): Promise<StartPlan> {
  const { name, initialClusterToken: token } = config;
  const cluster = readInitialCluster(config);
  const ownUrls = cluster.get(name) ?? [];
  await checkOwnUrls(config, ownUrls);
  const members = [...cluster]
    .map(([memberName, urls]) => newMember(memberId(urls, token, null), urls, memberName))
    .toSorted((a, b) => compareNodeIds(a.id, b.id));
  const duplicate = members.find((member, i) => member.id === members[i - 1]?.id);
  if (duplicate !== undefined)
    throw configError(`member exists with identical ID ${duplicate.id}`, { code: "duplicate-member-id" });
  const ids = { id: memberId(ownUrls, token, null), clusterId: clusterId(members.map(({ id }) => id)) };
  enforce(
    decideStart("new", { ...ids, members }, await probeFirstPeer(config, members.length, logger)),
    logger,
  );
  const peers = members.map((member) => ({ id: member.id, context: encodeMemberContext(member) }));
  // With `known`, the member can respond to a vote request that arrives before the first entries are applied.
  return { ...ids, peers, known: members };
}

/**
 * Checks that a member without data could start from `initialCluster`. It may resolve host names, but
 * contacts no peer.
 *
 * @throws {StartError} `E_CLUSTER_CONFIG`
 */
export async function validateInitialCluster(config: ServerConfig): Promise<void> {
  const ownUrls = readInitialCluster(config).get(config.name) ?? [];
  if (config.initialClusterState === "new") await checkOwnUrls(config, ownUrls);
}

async function checkOwnUrls(config: ServerConfig, ownUrls: readonly string[]): Promise<void> {
  const { name, initialAdvertisePeerUrls: advertised } = config;
  if (!(await sameUrls(ownUrls, advertised))) {
    // Cloned or unnamed machines share a name, which merges their URLs into one member.
    const isNameShared =
      ownUrls.length > advertised.length && advertised.every((url) => ownUrls.includes(url));
    const wanted = advertised.map((url) => `${name}=${url}`).join(",");
    throw configError(
      `--initial-cluster must include ${wanted} given --initial-advertise-peer-urls=${advertised.join(",")}`,
      { code: isNameShared ? "duplicate-member-name" : "initial-cluster-url-mismatch" },
    );
  }
}

/** Parses --initial-cluster, with the checks that bootstrapping and joining share. @throws {StartError} */
export function readInitialCluster({
  name,
  initialCluster,
}: ServerConfig): ReadonlyMap<string, readonly string[]> {
  let cluster: ReadonlyMap<string, readonly string[]>;
  try {
    cluster = parseInitialCluster(initialCluster);
  } catch (error) {
    if (!(error instanceof UrlError)) throw error;
    const message = `error setting up initial cluster: ${error.message}`;
    throw configError(message, { code: "initial-cluster-invalid" }, error);
  }
  if (cluster.size === 0)
    throw configError("initial cluster unset and no discovery URL found", { code: "initial-cluster-unset" });
  if (!cluster.has(name)) {
    const fields = { code: "name-not-in-initial-cluster", names: [...cluster.keys()].join(",") };
    throw configError(`couldn't find local name "${name}" in the initial cluster configuration`, fields);
  }
  const urls = [...cluster.values()].flat();
  if (new Set(urls).size === urls.length) return cluster;
  const message = `initial cluster ${formatInitialCluster(cluster)} has duplicate url`;
  throw configError(message, { code: "duplicate-peer-url" });
}

/** Returns the membership from the first peer, in URL order, that reports one; or no probe at all. */
async function probeFirstPeer(
  config: ServerConfig,
  memberCount: number,
  logger: Logger,
): Promise<PeerProbe[]> {
  const urls = otherInitialUrls(config);
  await waitForNames(urls, logger);
  for (const url of urls) {
    const peer = { peerUrls: [url] };
    const status = probePeer(peer, "status", config);
    let probe = await probePeer(peer, "cluster", config);
    // After a power loss the peers are restarting too. A commit index beyond the bootstrap entries shows
    // that their cluster has run, so their membership is worth waiting for.
    if (probe.cluster === undefined && ((await status).status?.commit ?? 0) > memberCount)
      probe = await probePeer(peer, "cluster", { ...config, timeoutMs: RESTARTING_PEER_TIMEOUT_MS });
    if (probe.cluster !== undefined) return [probe];
  }
  return [];
}

function configError(message: string, fields: ErrorFields, cause?: unknown): StartError {
  return new StartError("E_CLUSTER_CONFIG", message, { fields, cause });
}
