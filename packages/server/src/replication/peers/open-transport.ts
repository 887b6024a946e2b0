// Creates the peer transport from the server configuration.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { HttpTransport, type RaftReceiver } from "@kv/rafthttp";
import type { Clock } from "../../runtime/clock.ts";
import type { Cluster } from "../../cluster/cluster.ts";
import { releaseOf, type ServerConfig } from "../../config/config.ts";
import type { Stats } from "../../stats/stats.ts";
import { withNames } from "./peer-logger.ts";

export interface OpenTransportDeps {
  readonly id: NodeId;
  readonly cluster: Cluster;
  readonly receiver: RaftReceiver;
  readonly stats: Stats;
  readonly clock: Clock;
  readonly rootLogger: Logger;
}

/** Creates the member's transport. Its log messages include member names. */
export function openTransport(config: ServerConfig, deps: OpenTransportDeps): HttpTransport {
  const { id, cluster, receiver, stats, clock, rootLogger } = deps;
  const nameOf = (other: string): string =>
    cluster.members().find((member) => member.id === other)?.name ?? "";
  return new HttpTransport(
    {
      id,
      clusterId: cluster.id,
      // A peer that does not know this member yet responds to these URLs. Include the stored ones, because
      // the flag matters only at the first start and may be missing later.
      get peerUrls() {
        const agreed = cluster.member(id)?.peerUrls ?? [];
        return [...new Set([...agreed, ...config.initialAdvertisePeerUrls])];
      },
      version: releaseOf(config).version,
      minClusterVersion: releaseOf(config).minCluster,
      tls: config.peerTls ?? null,
      dialTimeoutMs: 1_000 + config.electionMs / 5,
    },
    {
      receiver,
      stats,
      clock,
      network: config.peerNetwork ?? null,
      logger: withNames(rootLogger.child({ pkg: "rafthttp" }), nameOf),
    },
  );
}
