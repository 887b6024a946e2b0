// Bootstraps a new cluster. Every member derives the same IDs and the same first entries from
// --initial-cluster, without coordination.

import type { NodeId } from "@kv/raft";
import { compareNodeIds } from "@kv/raft/internal";
import { decideStart, enforce, type LocalMembership } from "../guards/decide-start.ts";
import { clusterId, encodeMemberContext, memberId, newMember } from "../cluster/member.ts";
import {
  formatInitialCluster,
  otherInitialUrls,
  parseInitialCluster,
  sameUrls,
  UrlError,
} from "../cluster/urls.ts";
import { requestTimeoutMs, type ServerConfig } from "../config/config.ts";
import { StartError, type ErrorFields } from "../errors/fatal-errors.ts";
import type { Member } from "../api/server-api.ts";
import type { StartContext } from "./context.ts";
import type { StartPlan } from "../replication/bootstrapped.ts";
import { probePeer, type PeerProbe } from "../cluster/probe-peers.ts";
import { waitForNames } from "./wait-for-dns.ts";
import { pause, waitingHandler } from "./waiting.ts";
import { waitLogger } from "../runtime/wait-logger.ts";

/** While an older kvd restarts, it lists its members once it has a leader, or after some seconds without one. */
const RESTARTING_PEER_TIMEOUT_MS = 10_000;

/** Validates the initial cluster, computes its IDs and checks that it is not running. @throws {StartError} */
export async function planNewCluster(context: StartContext): Promise<StartPlan> {
  const { config } = context;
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
  const plan = bootstrapPlan(memberId(ownUrls, token, null), members);
  await checkPeers({ ...plan, members }, context);
  return plan;
}

/** Returns the plan of one of a new cluster's `members`, which are sorted by ID. */
export function bootstrapPlan(id: NodeId, members: readonly Member[]): StartPlan {
  const peers = members.map((member) => ({ id: member.id, context: encodeMemberContext(member) }));
  // With `known`, the member can respond to a vote request that arrives before the first entries are applied.
  return { id, clusterId: clusterId(members.map((member) => member.id)), peers, known: members };
}

/**
 * Checks that a member without data could start from `initialCluster`. It may resolve host names, but
 * contacts no peer.
 *
 * @throws {StartError} `E_CLUSTER_CONFIG`
 */
export async function validateInitialCluster(config: ServerConfig): Promise<void> {
  const listed = readInitialCluster(config);
  const ownUrls = listed.get(config.name);
  if (ownUrls !== undefined && config.initialClusterState !== "existing") await checkOwnUrls(config, ownUrls);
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
  initialClusterState,
  initialAdvertisePeerUrls,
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
  const urls = [...cluster.values()].flat();
  // With `auto`, an unlisted member joins. If its URL is listed, its name is a mistake.
  const isJoiner =
    initialClusterState === "auto" && !initialAdvertisePeerUrls.some((url) => urls.includes(url));
  if (!cluster.has(name) && !isJoiner) {
    const fields = { code: "name-not-in-initial-cluster", names: [...cluster.keys()].join(",") };
    throw configError(`couldn't find local name "${name}" in the initial cluster configuration`, fields);
  }
  if (new Set(urls).size === urls.length) return cluster;
  const message = `initial cluster ${formatInitialCluster(cluster)} has duplicate url`;
  throw configError(message, { code: "duplicate-peer-url" });
}

/** Applies the decision table to all listed peers, and waits while one belongs to another running cluster. */
async function checkPeers(local: LocalMembership, context: StartContext): Promise<void> {
  const { config, clock, logger, onWaiting } = context;
  const urls = otherInitialUrls(config);
  await waitForNames(urls, logger);
  const log = waitLogger(context);
  for (let seenAtMs: number | null = null; ; await pause(context)) {
    const probes = await Promise.all(urls.map((url) => probeMembers(url, config, local.members.length)));
    const decision = decideStart("new", local, probes);
    if (decision?.action === "wait") {
      if (seenAtMs === null) onWaiting?.(waitingHandler());
      seenAtMs = clock.now();
      log(decision.message, decision.fields);
    } else enforce(decision, logger);
    // A peer that misses a few queries may only be restarting.
    if (seenAtMs === null || clock.now() - seenAtMs >= requestTimeoutMs(config)) return;
  }
}

async function probeMembers(url: string, config: ServerConfig, memberCount: number): Promise<PeerProbe> {
  const peer = { peerUrls: [url] };
  const status = probePeer(peer, "status", config);
  const probe = await probePeer(peer, "logged", config);
  // After a power loss the peers are restarting too. A commit index beyond the bootstrap entries shows
  // that their cluster has run, so their membership is worth waiting for.
  if (probe.cluster !== undefined || ((await status).status?.commit ?? 0) <= memberCount) return probe;
  return probePeer(peer, "cluster", { ...config, timeoutMs: RESTARTING_PEER_TIMEOUT_MS });
}

function configError(message: string, fields: ErrorFields, cause?: unknown): StartError {
  return new StartError("E_CLUSTER_CONFIG", message, { fields, cause });
}
