// Starts a gateway: the client listeners, and etcd behind them. There is no data directory and no peer listener. Loaded
// only when it is needed.

import { Gateway } from "@kv/gateway";
import { systemHosts } from "@kv/rafthttp";
import { clientHandler, KeyMetrics, systemClock, withBrowserChecks, withCors } from "@kv/server";
import type { StopReason } from "@kv/server";
import { Certificates } from "./certificates.ts";
import type { GatewayConfig, KvdConfig } from "./config.ts";
import { openConnectionLimits } from "./file-descriptors.ts";
import { GatewayMetricsPage } from "./gateway-metrics.ts";
import { EtcdEndpoints, onlyWithV2, throughGate, withClusterId } from "./gateway-requests.ts";
import { openDoors } from "./lent-rights.ts";
import { Listeners } from "./listeners.ts";
import type { RootLogger } from "./logger.ts";
import { OwedAnswers } from "./owed-answers.ts";
import { readPassword } from "./password-file.ts";
import { processView } from "./process-view.ts";
import { proxyHandler } from "./proxy/proxy-handler.ts";
import { Upstream } from "./proxy/upstream.ts";
import { withRequestLog } from "./request-log.ts";
import type { Running } from "./start.ts";
import { trustSystem } from "./system-authorities.ts";
import { isJudgedBySystem, isSecure, namesAuthority } from "./tls.ts";
import { HOW_TO_ASK } from "./users-advice.ts";

/** Long polls wait as long as they like. */
const UPSTREAM_TIMEOUTS = { dialMs: 1_000, writeMs: 5_000, readMs: 0 };

/** Then it counts as started without etcd: whoever waits for it, as a machine that boots, may have to start that. */
const READY_MAX_MS = 5_000;

/** Clients that send more often than this lose no request when a gateway of several stops. */
const CLIENTS_LEAVE_MS = 1_000;

/** For clients to read the last answers. */
const ANSWERS_READ_MS = 2_000;

/**
 * Starts a gateway and begins to listen. Requests wait until it has read etcd.
 *
 * @throws {KvdError | GatewayError} why it cannot; the process has to end then, which closes what was opened.
 */
export async function startGateway(
  config: KvdConfig,
  { endpoints, prefix, isPrefixUnnamed, tls, user, passwordFile }: GatewayConfig,
  logger: RootLogger,
): Promise<Running> {
  const log = logger.child({ pkg: "etcdmain" });
  const deps = { logger: log, clock: systemClock };
  // It stays as it is: keys may have been written with it.
  if (prefix.endsWith("/"))
    log.warn(
      `--gateway-prefix ends with a slash: what clients call /a is ${prefix}/a in etcd, with two of them`,
    );
  const readSecret = (): Promise<string | null> => readPassword(passwordFile, "gateway-password-file");
  const password = await readSecret();
  if ((endpoints.some(isSecure) && !namesAuthority(tls)) || isJudgedBySystem(config.clientTls)) {
    trustSystem(log);
  }
  const listening = await Certificates.open("client", config.clientTls, config.listenClientUrls, deps);
  const etcd = await Certificates.open("gateway", tls, [], deps);
  const clients = new Listeners("client requests", config.httpEngine, {
    limit: openConnectionLimits(log).clients,
    logger: log,
  });
  const gateway = new Gateway({
    endpoints,
    prefix,
    isPrefixUnnamed,
    tls: () => etcd.dial?.() ?? null,
    hosts: systemHosts,
    user:
      password === null
        ? null
        : {
            name: user,
            // While the file is being written, the former one may still be right.
            password: () =>
              readSecret().then(
                (now) => now ?? password,
                () => password,
              ),
          },
    name: config.server.name,
    clientUrls: config.server.advertiseClientUrls,
    isGated: true,
    now: () => systemClock.unixNanos(),
    logger: logger.child({ pkg: "gateway" }),
  });
  const metrics = new KeyMetrics();
  const own = clientHandler(gateway, {
    repeatsReads: true,
    now: () => systemClock.unixNanos(),
    logger: logger.child({ pkg: "etcdhttp" }),
    process: processView(logger, new GatewayMetricsPage(gateway, metrics, [listening, etcd])),
    metrics,
  });
  const upstream = new Upstream(UPSTREAM_TIMEOUTS, etcd.dial);
  const passOn = proxyHandler({
    endpoints: new EtcdEndpoints(endpoints),
    upstream: onlyWithV2(upstream),
    isReadonly: false,
    logger: logger.child({ pkg: "gateway" }),
  });
  const handler = throughGate(gateway, { own, passOn: withClusterId(passOn, gateway.clusterId) });
  const owed = new OwedAnswers(systemClock);
  const checks = { origins: config.cors, hosts: config.hostWhitelist };
  try {
    await clients.listen(
      config.listenClientUrls,
      withRequestLog(
        withBrowserChecks(withCors(owed.counting(handler), config.cors), checks),
        logger.child({ pkg: "etcdhttp" }),
      ),
      listening.listen,
    );
  } catch (error) {
    clients.announceClose();
    throw error;
  }
  listening.watch((changed) => clients.useCertificates(changed));
  etcd.watch(() => undefined); // it only dials
  const stopped = Promise.withResolvers<StopReason>();
  const served = Promise.withResolvers<void>();
  setTimeout(served.resolve, READY_MAX_MS).unref();
  gateway.started.then(() => {
    log.notice(`serving the v3 keys of etcd at ${endpoints.join(",")}`);
    // While etcd's own v2 API answers, its users count.
    const isOpen = gateway.gate.api === "v3" && gateway.peek("/2/enabled") !== "true";
    const doors = isOpen ? openDoors({ user, tls }, config) : [];
    if (doors.length > 0)
      log.warn(
        `whoever reaches ${doors.join(" and ")} may do without a password what this gateway may do in etcd. To ask for one takes users of its own, while programs go on: \`kvctl user add root\`, ${HOW_TO_ASK}`,
      );
    served.resolve();
  }, stopped.reject);
  return {
    ready: served.promise,
    stopped: stopped.promise,
    state: () => ({ gateway: gateway.id, etcdIndex: gateway.etcdIndex, isHealthy: gateway.isHealthy() }),
    async close() {
      listening.close();
      etcd.close();
      // Clients go elsewhere, if they can, and get their answers while everything still works.
      await clients.drain(gateway.members().length > 1 ? CLIENTS_LEAVE_MS : 0);
      await owed.given();
      const left = clients.close(ANSWERS_READ_MS);
      await gateway.close();
      await left;
      await upstream.close();
    },
  };
}
