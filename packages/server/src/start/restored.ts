// Checks the first start of a data directory from `kvctl restore`. It has a WAL, so it skips the checks of a
// new member, although it is one.

import type { Store } from "@kv/store";
import type { WalMetadata } from "@kv/wal";
import { storedMembers } from "../cluster/cluster.ts";
import { NO_PEER_URLS } from "../config/config.ts";
import { otherInitialUrls } from "../cluster/urls.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { StartContext } from "./context.ts";
import type { MemberReport } from "../cluster/peer-reports.ts";
import { probePeers, probeUrls } from "../cluster/probe-peers.ts";
import { waitingHandler } from "./waiting.ts";
import { decideStart, enforce } from "../guards/decide-start.ts";
import { marker } from "../datadir/markers.ts";

/** @throws {StartError} */
export async function checkRestored(
  { nodeId: id, clusterId }: WalMetadata,
  store: Store,
  context: StartContext,
): Promise<void> {
  const { config, logger } = context;
  const members = storedMembers(store);
  if (
    members[0]?.peerUrls[0] === NO_PEER_URLS[0] ||
    (members.length === 1 && config.initialClusterState === "auto")
  )
    await checkRestoredAlone({ id, clusterId, members }, context);
  // A second restore of the same file yields the same IDs, without the votes that the member has cast since.
  const peers = members.filter((member) => member.id !== id);
  const probes = await probePeers(peers, "logged", config);
  enforce(decideStart("restored", { id, clusterId, members }, probes), logger);
  if (peers.length > 0) await marker(context, "first-start").write({ mode: "restored", initialMembers: [] });
}

/** Prevents each machine that was restored as a single member from running as a cluster of its own. */
async function checkRestoredAlone(
  local: Pick<MemberReport, "id" | "clusterId" | "members">,
  { config, onWaiting }: StartContext,
): Promise<void> {
  let urls = otherInitialUrls(config);
  let conflict = "--initial-cluster lists others";
  if (config.initialClusterState === "auto") {
    // Empty peers will join. Respond before querying, so that members that start together see each other.
    onWaiting?.(waitingHandler(() => ({ ...local, state: "member", isLeader: false, isAuto: true })));
    const probes = await probeUrls(urls, "join", config);
    urls = probes.flatMap(({ peer, join }) =>
      join === null || join?.state === "member" ? peer.peerUrls : [],
    );
    conflict = "a listed peer has data too";
  }
  if (urls.length === 0) return;
  const fields = { code: "restored-as-single-member", peerUrls: urls.join(",") };
  throw new StartError(
    "E_CLUSTER_CONFIG",
    `the data directory was restored as a single member, but ${conflict}`,
    { fields },
  );
}
