// Starts a proxy: where the cluster is, who its members are, then the client listeners. There is no
// raft and no peer listener.

import { fetchMembers } from "@kv/rafthttp";
import type { AskOptions } from "@kv/rafthttp";
import { systemClock, withBrowserChecks, withCors } from "@kv/server";
import { Certificates } from "./certificates.ts";
import { checkInitialCluster } from "./config.ts";
import type { KvdConfig } from "./config.ts";
import { KvdError } from "./errors.ts";
import { openConnectionLimits } from "./file-descriptors.ts";
import { peerUrlsForProxy } from "./first-members.ts";
import { Listeners } from "./listeners.ts";
import type { Logger } from "./logger.ts";
import { OwedAnswers } from "./owed-answers.ts";
import { ClusterFile } from "./proxy/cluster-file.ts";
import { ProxyEndpoints } from "./proxy/endpoints.ts";
import { proxyHandler } from "./proxy/proxy-handler.ts";
import { Upstream } from "./proxy/upstream.ts";
import type { ClusterAnswer } from "./proxy/whose-cluster.ts";
import { withRequestLog } from "./request-log.ts";
import { trustSystem } from "./system-authorities.ts";
import { isJudgedBySystem, isSecure, namesAuthority } from "./tls.ts";

/** A proxy that serves. */
export interface RunningProxy {
  readonly endpoints: Pick<ProxyEndpoints, "available">;
  /** Stops serving; long polls are cut. May be called twice. */
  close(): Promise<void>;
}

const MEMBERS_TIMEOUT_MS = 10_000;

/**
 * Starts a proxy and begins to serve.
 *
 * @throws {KvdError} why it cannot; the process has to end then, which closes what was opened.
 */
export async function startProxy(config: KvdConfig, logger: Logger): Promise<RunningProxy> {
  const { proxy } = config;
  const file = new ClusterFile(config.server.dataDir);
  const peerUrls = await peerUrlsOf(file, config, logger);
  const log = logger.child({ pkg: "etcdmain" });
  const deps = { logger: log, clock: systemClock };
  const areMembersSecure = peerUrls.some(isSecure);
  if ((areMembersSecure && !namesAuthority(config.peerTls)) || isJudgedBySystem(config.clientTls)) {
    trustSystem(log);
  }
  const members = await Certificates.open("peer", config.peerTls, [], deps);
  const own = await Certificates.open("client", config.clientTls, config.listenClientUrls, deps);
  const endpoints = new ProxyEndpoints(
    {
      peerUrls,
      refreshIntervalMs: proxy.refreshIntervalMs,
      failureWaitMs: proxy.failureWaitMs,
    },
    {
      ask: (url, signal) => askMembers(url, { timeoutMs: MEMBERS_TIMEOUT_MS, tls: members.dial, signal }),
      named: () => namedPeers(config, logger),
      save: (urls) => file.write(urls),
      clock: systemClock,
      random: Math.random,
      logger: logger.child({ pkg: "proxy" }),
    },
  );
  const upstream = new Upstream(proxy.timeouts, members.dial);
  // Scripts wait for `etcdmain: proxy: listening for client requests on …`.
  const clients = new Listeners("client requests", config.httpEngine, {
    limit: openConnectionLimits(log, { perClient: 2 }).clients, // one to the client, one to a member
    logger: logger.child({ pkg: "etcdmain: proxy" }),
  });
  const owed = new OwedAnswers(systemClock);
  const close = async (): Promise<void> => {
    members.close();
    own.close();
    await clients.drain(0);
    await owed.given();
    await Promise.all([clients.close(), endpoints.close()]);
    await upstream.close();
  };
  try {
    await endpoints.start();
    const handler = proxyHandler({
      endpoints,
      upstream,
      isReadonly: proxy.mode === "readonly",
      logger: logger.child({ pkg: "proxy" }),
    });
    const checks = { origins: config.cors, hosts: config.hostWhitelist };
    const checked = withBrowserChecks(withCors(owed.counting(handler), config.cors), checks);
    const logged = withRequestLog(checked, logger.child({ pkg: "proxy" }));
    await clients.listen(config.listenClientUrls, logged, own.listen);
    own.watch((tls) => clients.useCertificates(tls));
    members.watch(() => undefined); // it only dials
    return { endpoints, close };
  } catch (error) {
    clients.announceClose();
    throw error;
  }
}

/** What was learned the last time beats all flags. */
async function peerUrlsOf(file: ClusterFile, config: KvdConfig, logger: Logger): Promise<readonly string[]> {
  const log = logger.child({ pkg: "etcdmain" });
  const known = await rememberedBy(file, config, log);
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
    );
  }
  log.info(`proxy: using peer urls [${known.join(" ")}] from cluster file "${file.path}"`);
  // The DNS is asked only when it must be.
  const named = config.discoverySrv === "" ? await namedPeers(config, logger) : [];
  const hosts = new Set(known.map(hostOf));
  if (named.length > 0 && !named.some((url) => hosts.has(hostOf(url)))) {
    log.warn(
      `proxy: --initial-cluster names other machines, which are asked only when none of these answers. If they are another cluster that this proxy is to serve from now on, stop it and delete "${file.path}"`,
    );
  }
  return known;
}

/** Members may have changed from http to https since the flag was written. */
function hostOf(url: string): string {
  return URL.parse(url)?.hostname ?? url;
}

/** Those that the flags name, if they do. A discovery tells of the first members only, and may take for ever. */
async function namedPeers(config: KvdConfig, logger: Logger): Promise<readonly string[]> {
  if (!config.isClusterNamed || config.discovery.url !== "") return [];
  try {
    checkInitialCluster(config.server.initialCluster);
    return await peerUrlsForProxy(config, logger);
  } catch (error) {
    if (!(error instanceof KvdError)) throw error;
    // The DNS has no records now, or the flag was changed and cannot be read: no reason to end.
    logger.child({ pkg: "proxy" }).warn(error.message);
    return [];
  }
}

/** A file that was emptied by a crash is no obstacle when the flags say where the cluster is. */
async function rememberedBy(
  file: ClusterFile,
  config: KvdConfig,
  log: Logger,
): Promise<readonly string[] | null> {
  try {
    return await file.read();
  } catch (error) {
    const isUnusable = error instanceof KvdError && error.code === "E_CLUSTER_FILE";
    if (!isUnusable || !config.isClusterNamed) throw error;
    log.warn(`${error.message}: asking the members that the flags name`);
    return null;
  }
}

async function askMembers(peerUrl: string, options: AskOptions): Promise<ClusterAnswer> {
  const { clusterId, members } = await fetchMembers(peerUrl, options);
  return { from: peerUrl, clusterId: String(clusterId), members };
}
