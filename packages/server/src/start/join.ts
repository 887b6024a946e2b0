// Joins a running cluster: fetches its membership and finds this member in it.

import type { RemoteCluster } from "@kv/rafthttp/internal";
import { decideStart, enforce } from "../guards/decide-start.ts";
import { compareBytewise, otherInitialUrls, sameUrls } from "../cluster/urls.ts";
import { releaseOf, type ServerConfig } from "../config/config.ts";
import { StartError, type ErrorFields } from "../errors/fatal-errors.ts";
import type { Member } from "../api/server-api.ts";
import type { StartContext } from "./context.ts";
import type { StartPlan } from "../replication/bootstrapped.ts";
import { readInitialCluster } from "./new-cluster.ts";
import { probePeer, probePeers, type PeerProbe } from "../cluster/probe-peers.ts";

const TIMEOUT_MS = 10_000;

/** Takes the IDs from the first peer whose members match the flags. Writes nothing. @throws {StartError} */
export async function joinCluster({ config, logger }: StartContext): Promise<StartPlan> {
  const listed = readInitialCluster(config);
  const options = { ...config, timeoutMs: TIMEOUT_MS };
  const urls = joinUrls(config);
  const probes: PeerProbe[] = [];
  let rejection: StartError | null = null;
  for (const url of urls) {
    const probe = await probePeer({ peerUrls: [url] }, "cluster", options);
    if (probe.cluster === undefined) {
      logger.warn(`could not get cluster response from ${url}: ${probe.error}`, { code: "join-peer-failed" });
      continue;
    }
    const { clusterId, members } = probe.cluster;
    probes.push(probe);
    const self = await findSelf(listed, probe.cluster, config.name);
    if (self instanceof StartError) {
      // This peer may have missed the addition, and cannot catch up if an election needs this member's vote.
      rejection ??= self;
      continue;
    }
    const { id } = self;
    const used = decideStart("contact", { id, clusterId, members }, probes);
    if (used !== null) {
      // This peer may have missed the replacement of the previous member at this URL.
      rejection = new StartError("E_BOOTSTRAPPED", used.message, { fields: used.fields });
      continue;
    }
    const others = members.filter((member) => member.id !== id);
    const versions = await probePeers(others, "versions", options);
    for (const { peer, error: reason } of versions) {
      if (reason === undefined) continue;
      const fields = { code: "peer-version-unknown", member: peer.id ?? null, reason };
      logger.warn("cannot get the version of a member", fields);
    }
    const local = { id, clusterId, members, release: releaseOf(config) };
    enforce(decideStart("join", local, [...probes, ...versions]), logger);
    return { id, clusterId, peers: null, known: members };
  }
  throw rejection ?? noClusterInfo({ code: "join-peers-unreachable" });
}

/** Returns the peer URLs that a joining member queries. @throws {StartError} if there are none. */
export function joinUrls(config: ServerConfig): readonly string[] {
  const urls = otherInitialUrls(config);
  if (urls.length === 0) throw noClusterInfo({ code: "join-no-peers-listed" });
  return urls;
}

function noClusterInfo(fields: ErrorFields): StartError {
  return new StartError(
    "E_JOIN",
    "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given urls",
    { fields },
  );
}

/** --initial-cluster must list exactly the cluster's peer URLs, but may use different names. */
async function findSelf(
  listed: ReadonlyMap<string, readonly string[]>,
  { clusterId, members }: RemoteCluster,
  ownName: string,
): Promise<Member | StartError> {
  const mismatch = (reason = "unmatched member while checking PeerURLs"): StartError => {
    const list = members.map(({ id, peerUrls }) => `{ID:${id} PeerURLs:[${peerUrls.join(" ")}]}`).join(" ");
    const message = `error validating peerURLs {ClusterID:${clusterId} Members:[${list}]}: ${reason}`;
    return new StartError("E_JOIN", message, { fields: { code: "join-membership-mismatch" } });
  };
  if (members.length !== listed.size) return mismatch("member count is unequal");
  const local = [...listed].toSorted(([, a], [, b]) => byFirstUrl(a, b));
  const remote = members.toSorted((a, b) => byFirstUrl(a.peerUrls, b.peerUrls));
  for (const [i, [, urls]] of local.entries())
    if (!(await sameUrls(urls, remote[i]?.peerUrls ?? []))) return mismatch();
  const self = remote[local.findIndex(([name]) => name === ownName)];
  return self ?? mismatch();
}

function byFirstUrl(a: readonly string[], b: readonly string[]): number {
  return compareBytewise(a[0] ?? "", b[0] ?? "");
}
