// State and dependencies shared by all components of one transport.

import type { NodeId } from "@kv/raft";
import { CAPABILITY_LEVEL, CAPABILITY_HEADER, levelVersion } from "./capabilities.ts";
import type { Clock } from "./clock.ts";
import type { Logger } from "./log.ts";
import type { PeerHttpClient } from "./network.ts";
import { PROCESS_HEADER } from "./duplicate-member.ts";
import type { RaftReceiver } from "./receiver.ts";
import type { PeerStats } from "./stats.ts";
import type { VersionPair } from "./versions.ts";

/** The local member's identity and the transport's dependencies. */
export interface TransportContext {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly versions: VersionPair;
  /** Returns the feature level that peers must support. */
  readonly featureLevel: () => number;
  readonly receiver: RaftReceiver;
  readonly stats: PeerStats;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether non-kv members run etcd 3, which exits if it receives a snapshot without a v3 database. */
  readonly isAmongEtcd3: boolean;
  /** The HTTP client for requests to other members. */
  readonly dispatcher: PeerHttpClient;
  /** The identity and version headers that are sent with every raft request. */
  readonly headers: Readonly<Record<string, string>>;
}

/** Builds the common request headers: etcd's own, the capability header and the process ID. */
export function requestHeaders(local: {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly versions: VersionPair;
  readonly featureLevel?: () => number;
  readonly peerUrls: () => readonly string[];
}): Readonly<Record<string, string>> {
  return {
    "x-etcd-cluster-id": local.clusterId,
    "x-server-from": local.id,
    "x-server-version": local.versions.server,
    // Older programs cannot meet the version of a feature level, so they reject the request.
    get "x-min-cluster-version"() {
      const level = local.featureLevel?.() ?? 0;
      return level > 0 ? levelVersion(level) : local.versions.minCluster;
    },
    get "x-peerurls"() {
      return local.peerUrls().join(",");
    },
    [CAPABILITY_HEADER]: CAPABILITY_LEVEL,
    [PROCESS_HEADER]: crypto.randomUUID(),
  };
}
