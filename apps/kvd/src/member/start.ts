// Starts a member. The listeners, data directory and server are opened in etcd's order, so that the same
// fault produces the same first error.

import { setTimeout as delay } from "node:timers/promises";
import type { HttpHandler } from "@kv/rafthttp/http";
import { clientHandler, createServer, systemClock, type EtcdServer } from "@kv/server";
import type { KvdConfig } from "../config/config.ts";
import { logRestoredAuthState } from "../diagnostics/auth-warnings.ts";
import { peerUrlChecks } from "../diagnostics/peer-url-checks.ts";
import { processChecks } from "../diagnostics/process-checks.ts";
import {
  warnIfClientUrlsUnreachable,
  warnIfLoopbackOnly,
  warnIfSanMissing,
} from "../diagnostics/url-warnings.ts";
import { withDiscoveredCluster, withSrvCluster } from "../discovery/initial-cluster.ts";
import { KvdError } from "../errors.ts";
import { adminHooks } from "../http/admin-hooks.ts";
import { AuditWriter } from "../log/audit-writer.ts";
import type { RootLogger } from "../log/logger.ts";
import { sharedDiskUsage } from "../metrics/disk-usage.ts";
import { MetricsPage } from "../metrics/member.ts";
import { followStoreMemory } from "../process/fd-limit.ts";
import type { Running } from "../running.ts";
import type { Certificates } from "../tls/reloader.ts";
import type { Validated } from "../validate.ts";
import { ownVersion } from "../version.ts";
import { findConsoleFiles } from "./console-files.ts";
import { ensureWritable, removeIfEmpty } from "./data-dir.ts";
import { Ports, type StartContext } from "./ports.ts";
import { recoverRoot } from "./root-password.ts";
import { updateStalePeerUrls } from "./update-peer-urls.ts";

const POLL_INTERVAL_MS = 100;

type ConsoleFiles = ReturnType<typeof findConsoleFiles>;

/**
 * Starts a member and begins to serve. Calls `onWaiting` if the start depends on other members.
 *
 * @throws {KvdError | StartError} if it cannot start. The process must then exit to release its resources,
 *   except after `E_DISCOVERY_FULL`, when everything is closed. `E_DISCOVERY…` codes give the outcome of
 *   discovery.
 */
export async function startMember(
  config: KvdConfig,
  validated: Validated,
  logger: RootLogger,
  onWaiting?: () => void,
): Promise<Running> {
  const context = await openLogs(config, logger);
  const known = await withSrvCluster(config, logger);
  const ports = new Ports(context);
  const ready = Promise.withResolvers<void>();
  let hasNewDirectory = false;
  try {
    const peerTls = await ports.listenForPeers(validated.peerTls);
    const clientTls = await ports.listenForClients(validated.clientTls, ready.promise);
    hasNewDirectory = await ensureWritable(config.server.dataDir);
    const options = await withDiscoveredCluster(known, config, logger);
    const server = await openServer(context, options, peerTls, (peerHandler) => {
      ports.serveWaiting(peerHandler);
      onWaiting?.();
    });
    ports.servePeers(server.peerHandler);
    // Only now is the data directory locked, and a start that fails earlier must leave it as it was.
    for (const set of ports.certificates) await set.save();
    followServer(context, ports, server);
    const consoleFiles = config.ui === "off" ? null : findConsoleFiles();
    ports.serveClients(server, createClientHandler(context, ports, server, consoleFiles));
    void onceReady(server, ports.shutdown, ready.resolve);
    logStart(context, { ready: ready.promise, clientTls, hasConsole: consoleFiles !== null });
    if (validated.password !== null) void recoverRoot(server, validated.password, context.log);
    if (config.server.forceNewCluster) void logRestoredAuthState(server, context.log);
    return { ...runningMember(server, ports), caughtUp: ready.promise };
  } catch (error) {
    ports.abandon();
    if (hasNewDirectory) await removeIfEmpty(config.server.dataDir);
    // Free the ports only for the proxy fallback. Otherwise the exit frees them, and clients must not be able
    // to delay the error message.
    if (error instanceof KvdError && error.code === "E_DISCOVERY_FULL") await ports.release();
    throw error;
  }
}

async function openLogs(config: KvdConfig, logger: RootLogger): Promise<StartContext> {
  const log = logger.child({ pkg: "etcdmain" });
  const auditLog = config.auditLog.path === "" ? null : await AuditWriter.open(config.auditLog.path, log);
  return { config, logger, log, auditLog, audit: auditLog?.options(config.auditLog.prefixes) };
}

/** Opens the data directory and starts raft. `onWaiting` receives the handler of a member that waits for its peers. */
function openServer(
  { config, logger, audit }: StartContext,
  options: Awaited<ReturnType<typeof withDiscoveredCluster>>,
  peerTls: Certificates,
  onWaiting: (peerHandler: HttpHandler) => void,
): Promise<EtcdServer> {
  const checks = [...processChecks(), ...peerUrlChecks(config.listenPeerUrls, (url) => peerTls.isFor(url))];
  return createServer(
    { ...options, peerTls: peerTls.dial },
    { logger, programVersion: ownVersion(), auditLog: audit, onWaiting, checks },
  );
}

/** Corrects a single member's stale peer URLs once, and makes the connection limit follow the store's memory. */
function followServer({ config, logger }: StartContext, { limits }: Ports, server: EtcdServer): void {
  const deps = { logger: logger.child({ pkg: "etcdserver" }), clock: systemClock };
  updateStalePeerUrls({ server, self: config.server, listenPeerUrls: config.listenPeerUrls }, deps);
  server.usage.clients.openByAddress = () => limits.clients.openByAddress();
  followStoreMemory(limits.clients, () => server.metrics());
}

function createClientHandler(
  { config, logger, auditLog }: StartContext,
  { certificates, limits, metrics, shutdown }: Ports,
  server: EtcdServer,
  load: ConsoleFiles,
): HttpHandler {
  const sources = {
    server,
    replacesEtcd3: config.server.replaceEtcd3,
    certificates,
    auditLog,
    clients: limits.clients,
    diskUsage: sharedDiskUsage(config.server),
  };
  return clientHandler(server, {
    shutdown,
    getFastPath: true,
    origins: config.cors,
    clientCertUser: config.clientCertUser !== false,
    certificateRules: {
      isExplicit: config.clientCertUser === true,
      replacesEtcd3: config.server.replaceEtcd3 === true,
      enablesV2: config.server.enableV2 === true,
    },
    etcd3Health: config.server.replaceEtcd3 === true,
    readersHoldLeases: config.server.replaceEtcd3 === true,
    watchProgressMs: config.watchProgressMs,
    consulApi: config.consulApi,
    now: () => systemClock.unixNanos(),
    logger: logger.child({ pkg: "etcdhttp" }),
    process: adminHooks(logger, new MetricsPage(sources, metrics)),
    metrics,
    ...(load === null ? {} : { console: { isReadOnly: config.ui === "read-only", load } }),
  });
}

/** Logs where clients find the member, and the mistakes in its URLs. */
function logStart(
  { config, log }: StartContext,
  { ready, clientTls, hasConsole }: { ready: Promise<void>; clientTls: Certificates; hasConsole: boolean },
): void {
  // Launchers of etcd 3 wait for this exact text.
  if (config.server.replaceEtcd3) void ready.then(() => log.info("ready to serve client requests"));
  warnIfClientUrlsUnreachable(config, log);
  warnIfLoopbackOnly(config, log);
  warnIfSanMissing(config, clientTls, log);
  const [url] = config.server.advertiseClientUrls;
  if (hasConsole && url !== undefined) log.info(`web console is at ${url.replace(/\/$/, "")}/ui/`);
}

function runningMember(server: EtcdServer, ports: Ports): Running {
  return {
    ready: untilServing(server),
    stopped: server.stopped.then((reason) => (server.mayRejoin ? "replaced" : reason)),
    state() {
      const { id, leader, raftTerm, raftIndex, etcdIndex, featureLevel } = server;
      return {
        member: id,
        leader,
        raftTerm,
        raftIndex,
        etcdIndex,
        featureLevel,
        memberCount: server.members().length,
        isHealthy: server.isHealthy(),
      };
    },
    close: () => ports.close(server),
  };
}

/** Calls `onReady` when the member has caught up with its cluster, unless it is stopped first. */
async function onceReady({ readiness }: EtcdServer, stop: AbortSignal, onReady: () => void): Promise<void> {
  while (!stop.aborted) {
    if ((await readiness.wait("log", stop)) === null) return onReady();
    await delay(POLL_INTERVAL_MS, undefined, { ref: false });
  }
}

/**
 * Resolves when the member serves requests or is only waiting for its peers. A script that waits for
 * readiness may have to start those peers next.
 */
async function untilServing(server: EtcdServer): Promise<void> {
  const { signal } = new AbortController();
  while ((await server.readiness.wait("log", signal)) !== null) {
    if (!server.metrics().hasLeader && server.members().length > 1) return;
    // The member is still applying a long log.
    await delay(POLL_INTERVAL_MS);
  }
}
