// Resolves the initial cluster from --initial-cluster, DNS SRV records or a discovery service. Only a process
// without data performs discovery.

import { Resolver } from "node:dns/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { memberId, parseInitialCluster } from "@kv/server/internal/member";
import type { ServerConfig } from "@kv/server";
import type { KvdConfig } from "../config/config.ts";
import { hasWal } from "../member/data-dir.ts";
import { parseProxyUrl, parseTokenUrl } from "./client.ts";
import { joinThroughDiscovery, readDiscovery } from "./discovery.ts";
import type { DiscoveryOptions } from "./discovery.ts";
import { KvdError } from "../errors.ts";
import type { Logger } from "../log/logger.ts";
import { clusterFromSrv } from "./srv.ts";

/** The timeout in milliseconds and the number of attempts for a DNS query. */
const DNS_OPTIONS = { timeout: 2_000, tries: 2 } as const;

/**
 * Returns the configuration with the initial cluster from SRV records, if --discovery-srv is set. A member
 * that already has a WAL does not query DNS.
 *
 * @throws {KvdError} `E_CLUSTER`
 */
export async function withSrvCluster(config: KvdConfig, logger: Logger): Promise<ServerConfig> {
  const { server } = config;
  if (config.discoverySrv === "" || (await hasWal(server))) return server;
  const initialCluster = await srvCluster(config, logger);
  if (parseInitialCluster(initialCluster).has(server.name)) return { ...server, initialCluster };
  throw new KvdError(
    "E_CLUSTER",
    `error setting up initial cluster: cannot find local etcd member "${server.name}" in SRV records`,
    { fields: { code: "srv-member-missing", peerUrls: server.initialAdvertisePeerUrls.join(",") } },
  );
}

/**
 * Registers with the discovery service, if --discovery is set and there is no WAL, and returns the
 * configuration with the discovered initial cluster.
 *
 * @throws {KvdError} `E_CLUSTER`, or an error of `joinThroughDiscovery`
 */
export async function withDiscoveredCluster(
  server: ServerConfig,
  config: KvdConfig,
  logger: Logger,
): Promise<ServerConfig> {
  const { discovery } = config;
  if (discovery.url === "") return server;
  if (await hasWal(server)) {
    const log = server.walDir ?? join(server.dataDir, "member", "wal");
    logger
      .child({ pkg: "etcdserver" })
      .warn(
        `discovery token ignored since a cluster has already been initialized. Valid log found at "${log}"`,
        { code: "discovery-token-ignored" },
      );
    return server;
  }
  checkDiscovery(config);
  const id = memberId(server.initialAdvertisePeerUrls, discovery.url, null);
  const initialCluster = await joinThroughDiscovery(discoveryOptions(config, logger), {
    id,
    cluster: server.initialCluster,
  });
  return { ...server, initialCluster };
}

/** Checks the settings of a member without data that has --discovery. @throws {KvdError} `E_CLUSTER`, `E_DISCOVERY` */
export function checkDiscovery({ server, discovery }: KvdConfig): void {
  if (server.initialClusterState === "existing") {
    throw new KvdError("E_CLUSTER", "discovery URL should not be set when joining existing initial cluster", {
      fields: { code: "discovery-with-existing-cluster" },
    });
  }
  parseTokenUrl(discovery.url);
  if (discovery.proxy !== "") parseProxyUrl(discovery.proxy);
}

/**
 * Returns the peer URLs of the cluster that a proxy forwards to.
 *
 * @throws {KvdError} `E_CLUSTER`, `E_DISCOVERY…`
 */
export async function peerUrlsForProxy(config: KvdConfig, logger: Logger): Promise<readonly string[]> {
  const cluster =
    config.discovery.url !== ""
      ? await readDiscovery(discoveryOptions(config, logger))
      : config.discoverySrv !== ""
        ? await srvCluster(config, logger)
        : config.server.initialCluster;
  return [...parseInitialCluster(cluster).values()].flat().toSorted();
}

function srvCluster({ server, discoverySrv }: KvdConfig, logger: Logger): Promise<string> {
  return clusterFromSrv(
    {
      domain: discoverySrv,
      name: server.name,
      advertisePeerUrls: server.initialAdvertisePeerUrls,
      isNew: server.initialClusterState !== "existing",
    },
    new Resolver(DNS_OPTIONS),
    logger,
  );
}

function discoveryOptions({ discovery }: KvdConfig, logger: Logger): DiscoveryOptions {
  return { url: discovery.url, proxy: discovery.proxy || null, logger, pause };
}
