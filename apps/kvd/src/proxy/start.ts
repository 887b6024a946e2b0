// Starts a proxy: finds the cluster, fetches its members and opens the client listeners. A proxy runs no raft
// and has no peer listener.

import { fetchMembers } from "@kv/rafthttp/internal";
import type { FetchOptions } from "@kv/rafthttp/internal";
import { systemClock } from "@kv/server";
import { Certificates } from "../tls/reloader.ts";
import { checkInitialCluster } from "../config/config.ts";
import type { KvdConfig } from "../config/config.ts";
import { KvdError } from "../errors.ts";
import { openConnectionLimits } from "../process/fd-limit.ts";
import { peerUrlsForProxy } from "../discovery/initial-cluster.ts";
import { serveClients } from "../http/serve-clients.ts";
import type { Logger } from "../log/logger.ts";
import { withProxyMetrics } from "../metrics/proxy.ts";
import { ClusterFile } from "./cluster-file.ts";
import { ProxyEndpoints } from "./endpoints.ts";
import { proxyHandler } from "./proxy-handler.ts";
import { Upstream } from "./upstream.ts";
import type { MembersResponse } from "./select-cluster.ts";
import { maybeTrustSystem } from "../tls/system-ca.ts";
import { isSecure } from "../tls/load.ts";
import type { Running } from "../running.ts";
import type { Validated } from "../validate.ts";

const MEMBERS_TIMEOUT_MS = 10_000;

/**
 * Starts a proxy and begins to serve.
 *
 * @throws {KvdError} if it cannot start. The process must then exit to release its resources.
 */
export async function startProxy(config: KvdConfig, validated: Validated, logger: Logger): Promise<Running> {
  const { proxy } = config;
  const file = new ClusterFile(config.server.dataDir);
  const peerUrls = await peerUrlsOf(file, config, logger);
  const log = logger.child({ pkg: "etcdmain" });
  const proxyLog = logger.child({ pkg: "proxy" });
  const deps = { logger: log, clock: systemClock };
  maybeTrustSystem(peerUrls.some(isSecure) ? config.peerTls : null, log);
  const peerTls = await Certificates.open(validated.peerTls, [], deps);
  const clientTls = await Certificates.open(validated.clientTls, config.listenClientUrls, deps);
  const endpoints = new ProxyEndpoints(
    { peerUrls, refreshIntervalMs: proxy.refreshIntervalMs, failureWaitMs: proxy.failureWaitMs },
    {
      query: (url, signal) => queryMembers(url, { timeoutMs: MEMBERS_TIMEOUT_MS, tls: peerTls.dial, signal }),
      configured: () => configuredPeerUrls(config, logger),
      save: (urls) => file.write(urls),
      clock: systemClock,
      random: Math.random,
      logger: proxyLog,
    },
  );
  const upstream = new Upstream(proxy.timeouts, peerTls.dial);
  // The members' client URLs are not known yet, so any use of TLS counts as TLS to the members.
  const usesTls = peerUrls.some(isSecure) || clientTls.listen !== null;
  const limit = openConnectionLimits(log, {
    engine: config.httpEngine,
    upstream: usesTls ? "tls" : "plain",
  }).clients;
  await endpoints.start();
  const isReadonly = proxy.mode === "readonly";
  const handler = proxyHandler({ endpoints, upstream, isReadonly, logger: proxyLog });
  const clients = await serveClients(config, handler, {
    certificates: clientTls,
    metricsHandler: withProxyMetrics(handler, [clientTls, peerTls]),
    limit,
    // Scripts wait for `etcdmain: proxy: listening for client requests on …`.
    logger: logger.child({ pkg: "etcdmain: proxy" }),
    requestLogger: proxyLog,
    waitsForWrites: true,
  });
  peerTls.watch();
  return {
    ready: Promise.resolve(),
    stopped: Promise.withResolvers<never>().promise,
    state: () => ({ endpoints: endpoints.available }),
    async close() {
      peerTls.close();
      clientTls.close();
      await clients.drain(0);
      await Promise.all([clients.close(), endpoints.close()]);
      await upstream.close();
    },
  };
}

/** Returns the initial peer URLs. The cluster file takes precedence over all flags. */
async function peerUrlsOf(file: ClusterFile, config: KvdConfig, logger: Logger): Promise<readonly string[]> {
  const log = logger.child({ pkg: "etcdmain" });
  const known = await readClusterFile(file, config, log);
  if (known === null) {
    checkInitialCluster(config.server.initialCluster);
    const urls = await peerUrlsForProxy(config, logger);
    log.info(`proxy: using peer urls [${urls.join(" ")}] `);
    return urls;
  }
  const ignored = [
    ...(config.discovery.url === "" ? [] : ["discovery token"]),
    ...(config.discoverySrv === "" ? [] : ["DNS SRV discovery"]),
  ];
  for (const what of ignored) {
    log.warn(
      `${what} ignored since the proxy has already been initialized. Valid cluster file found at "${file.path}"`,
      { code: "proxy-discovery-ignored" },
    );
  }
  log.info(`proxy: using peer urls [${known.join(" ")}] from cluster file "${file.path}"`);
  // Skip the comparison if it would need a DNS query.
  const configured = config.discoverySrv === "" ? await configuredPeerUrls(config, logger) : [];
  const hosts = new Set(known.map(hostOf));
  if (configured.length > 0 && !configured.some((url) => hosts.has(hostOf(url)))) {
    log.warn("proxy: --initial-cluster shares no host with the cluster file, which takes precedence", {
      code: "proxy-initial-cluster-differs",
      path: file.path,
    });
  }
  return known;
}

/** Only hosts are compared, because members may have moved from http to https since the flag was set. */
function hostOf(url: string): string {
  return URL.parse(url)?.hostname ?? url;
}

/**
 * Resolves the peer URLs from the flags. A discovery token is ignored: it lists only the founding members,
 * and the query may block forever.
 */
async function configuredPeerUrls(config: KvdConfig, logger: Logger): Promise<readonly string[]> {
  if (!config.isClusterNamed || config.discovery.url !== "") return [];
  try {
    checkInitialCluster(config.server.initialCluster);
    return await peerUrlsForProxy(config, logger);
  } catch (error) {
    if (!(error instanceof KvdError)) throw error;
    // Missing SRV records or a broken flag must not stop a proxy that has a cluster file.
    logger.child({ pkg: "proxy" }).warn("cannot resolve the peer URLs from the flags", {
      code: "proxy-peer-flags-unusable",
      reason: error.message,
    });
    return [];
  }
}

/**
 * Reads the cluster file. An invalid one, such as a file emptied by a crash, is ignored if the flags name
 * peers.
 */
async function readClusterFile(
  file: ClusterFile,
  config: KvdConfig,
  log: Logger,
): Promise<readonly string[] | null> {
  try {
    return await file.read();
  } catch (error) {
    const isUnusable = error instanceof KvdError && error.code === "E_CLUSTER_FILE";
    if (!isUnusable || !config.isClusterNamed) throw error;
    log.warn("cluster file is invalid; using the peer URLs from the flags", {
      code: "proxy-cluster-file-ignored",
      path: file.path,
    });
    return null;
  }
}

async function queryMembers(peerUrl: string, options: FetchOptions): Promise<MembersResponse> {
  const { clusterId, members } = await fetchMembers(peerUrl, options);
  return { from: peerUrl, clusterId: String(clusterId), members };
}
