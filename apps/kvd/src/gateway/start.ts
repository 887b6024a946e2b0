// Starts a gateway, which serves clients from an etcd cluster and has no data directory or peer listener.
// This module is loaded on demand.

import { setImmediate as nextIteration } from "node:timers/promises";
import { Gateway } from "@kv/gateway";
import { systemHosts } from "@kv/rafthttp/internal";
import { clientHandler, KeyMetrics, systemClock } from "@kv/server";
import type { StopReason } from "@kv/server";
import { Certificates } from "../tls/reloader.ts";
import type { KvdConfig } from "../config/config.ts";
import type { GatewayConfig } from "../config/gateway-config.ts";
import { openConnectionLimits } from "../process/fd-limit.ts";
import { GatewayMetricsPage } from "../metrics/gateway.ts";
import { EtcdEndpoints, requireV2Api, throughGate, withClusterId } from "./router.ts";
import { unauthenticatedUrls } from "../diagnostics/auth-warnings.ts";
import { DRAIN_MS, FLUSH_MS, serveClients } from "../http/serve-clients.ts";
import { AuditWriter } from "../log/audit-writer.ts";
import { findConsoleFiles } from "../member/console-files.ts";
import type { RootLogger } from "../log/logger.ts";
import { readPassword } from "../config/password-file.ts";
import { adminHooks } from "../http/admin-hooks.ts";
import { proxyHandler } from "../proxy/proxy-handler.ts";
import { Upstream } from "../proxy/upstream.ts";
import type { Running } from "../running.ts";
import type { Validated } from "../validate.ts";
import { maybeTrustSystem } from "../tls/system-ca.ts";
import { isSecure } from "../tls/load.ts";

/** There is no read timeout, because a watch can wait indefinitely. */
const UPSTREAM_TIMEOUTS = { dialMs: 1_000, writeMs: 5_000, readMs: 0 };

/**
 * After this time the gateway reports ready without etcd, since the service manager may start etcd only then.
 */
const READY_MAX_MS = 5_000;

/**
 * Starts a gateway and its listeners. Requests wait until it has loaded the keys from etcd.
 *
 * @throws {KvdError | GatewayError} if it cannot start. The process must then exit to release its resources.
 */
export async function startGateway(
  config: KvdConfig,
  { endpoints, prefix, isPrefixUnnamed, tls, user, passwordFile }: GatewayConfig,
  validated: Validated,
  logger: RootLogger,
): Promise<Running> {
  const log = logger.child({ pkg: "etcdmain" });
  const deps = { logger: log, clock: systemClock };
  // Do not correct the prefix: keys may already have been written under it.
  if (prefix.endsWith("/"))
    log.warn("--gateway-prefix ends with a slash, so keys in etcd contain a double slash", {
      code: "gateway-prefix-trailing-slash",
      prefix,
    });
  const readSecret = (): Promise<string | null> => readPassword(passwordFile, "gateway-password-file");
  const { password } = validated;
  // If the file is being rewritten, fall back to the initial password, which may still be valid.
  const rereadPassword = async (initial: string): Promise<string> =>
    (await readSecret().catch(() => null)) ?? initial;
  maybeTrustSystem(endpoints.some(isSecure) ? tls : null, log);
  const clientTls = await Certificates.open(validated.clientTls, config.listenClientUrls, deps);
  const etcdTls = await Certificates.open(validated.peerTls, [], deps);
  const auditLog = config.auditLog.path === "" ? null : await AuditWriter.open(config.auditLog.path, log);
  const gateway = new Gateway({
    endpoints,
    prefix,
    isPrefixUnnamed,
    tls: () => etcdTls.dial?.() ?? null,
    hosts: systemHosts,
    user: password === null ? null : { name: user, password: () => rereadPassword(password) },
    name: config.server.name,
    clientUrls: config.server.advertiseClientUrls,
    supportsCutover: true,
    watchHistoryBytes: config.server.watchHistoryBytes,
    now: () => systemClock.unixNanos(),
    logger: logger.child({ pkg: "gateway" }),
  });
  const metrics = new KeyMetrics();
  const shutdown = new AbortController();
  const load = config.ui === "off" ? null : findConsoleFiles();
  const local = clientHandler(gateway, {
    shutdown: shutdown.signal,
    getFastPath: true,
    origins: config.cors,
    now: () => systemClock.unixNanos(),
    logger: logger.child({ pkg: "etcdhttp" }),
    process: adminHooks(logger, new GatewayMetricsPage(gateway, metrics, [clientTls, etcdTls], auditLog)),
    metrics,
    consulApi: config.consulApi,
    ...(load === null ? {} : { console: { isReadOnly: config.ui === "read-only", load } }),
  });
  const upstream = new Upstream(UPSTREAM_TIMEOUTS, etcdTls.dial);
  const forward = proxyHandler({
    endpoints: new EtcdEndpoints(endpoints),
    upstream: requireV2Api(upstream),
    isReadonly: false,
    logger: logger.child({ pkg: "gateway" }),
  });
  const handler = throughGate(gateway, { local, forward: withClusterId(forward, gateway.clusterId) });
  const clients = await serveClients(config, handler, {
    certificates: clientTls,
    limit: openConnectionLimits(log, { engine: config.httpEngine }).clients,
    logger: log,
    requestLogger: logger.child({ pkg: "etcdhttp" }),
    waitsForWrites: true,
    audit: auditLog?.options(config.auditLog.prefixes),
  });
  etcdTls.watch();
  const stopped = Promise.withResolvers<StopReason>();
  const ready = Promise.withResolvers<void>();
  setTimeout(ready.resolve, READY_MAX_MS).unref();
  gateway.started.then(() => {
    log.notice(`serving the v3 keys of etcd at ${endpoints.join(",")}`);
    // While requests go to etcd's v2 API, etcd's v2 auth applies.
    const isOpen = gateway.gate.api === "v3" && gateway.peek("/2/enabled") !== "true";
    const openUrls = isOpen ? unauthenticatedUrls({ user, tls }, config) : [];
    if (openUrls.length > 0)
      log.warn("unauthenticated clients get the gateway's permissions in etcd", {
        code: "gateway-credentials-exposed",
        urls: openUrls.join(","),
      });
    ready.resolve();
  }, stopped.reject);
  return {
    ready: ready.promise,
    stopped: stopped.promise,
    state: () => ({ gateway: gateway.id, etcdIndex: gateway.etcdIndex, isHealthy: gateway.isHealthy() }),
    async close() {
      clientTls.close();
      etcdTls.close();
      shutdown.abort();
      await nextIteration(); // lets watch streams write their last event
      // Drain first, so that clients can finish their requests and fail over while the gateway still works.
      await clients.drain(gateway.members().length > 1 ? DRAIN_MS : 0);
      const closed = clients.close(FLUSH_MS);
      await gateway.close();
      await closed;
      await Promise.all([upstream.close(), auditLog?.flush()]);
    },
  };
}
