// Starts a member: listeners, data directory, server, in etcd's order, so that the same fault gives the
// same first message.

import { setTimeout as delay } from "node:timers/promises";
import type { HttpResponse } from "@kv/rafthttp/http";
import {
  clientHandler,
  createServer,
  KeyMetrics,
  systemClock,
  withBrowserChecks,
  withCors,
} from "@kv/server";
import type { EtcdServer } from "@kv/server";
import { isEveryAddress, isOwnMachine } from "./address.ts";
import { Certificates } from "./certificates.ts";
import { checkInitialCluster } from "./config.ts";
import type { KvdConfig } from "./config.ts";
import { consoleFor } from "./console.ts";
import { ensureWritable, takeBack } from "./data-dir.ts";
import { sharedDiskUsage } from "./disk-usage.ts";
import { KvdError } from "./errors.ts";
import { openConnectionLimits } from "./file-descriptors.ts";
import { withDiscoveredCluster, withSrvCluster } from "./first-members.ts";
import { lateHandler, Listeners } from "./listeners.ts";
import type { Logger, RootLogger } from "./logger.ts";
import { correctLoneUrls } from "./lone-urls.ts";
import { readPassword } from "./password-file.ts";
import { MetricsPage } from "./metrics.ts";
import { processView } from "./process-view.ts";
import { withRequestLog } from "./request-log.ts";
import { recoverRoot } from "./root-password.ts";
import { trustSystem } from "./system-authorities.ts";
import { isJudgedBySystem, isSecure, namesAuthority } from "./tls.ts";
import type { TlsFiles, TlsKind } from "./tls.ts";
import { tellOfUsers } from "./users-of-then.ts";
import { watch } from "./watchman.ts";

/** Clients that send more often than this lose no request when a member of several stops. */
const CLIENTS_LEAVE_MS = 1_000;

/** More than a request takes in any case: the server decides how long to wait for answers. */
const ANSWERED_WITHIN_MS = 60_000;

/** For clients to read the last ones. */
const ANSWERS_READ_MS = 2_000;

/** Reading a large state takes seconds: whoever watches over the process must not take it for dead. */
const WHILE_STARTING: ReadonlyMap<string, HttpResponse> = new Map([
  [
    "/health",
    {
      status: 503,
      headers: [
        ["Content-Type", "text/plain; charset=utf-8"],
        ["X-Content-Type-Options", "nosniff"],
      ],
      body: '{"health": "false"}\n',
    },
  ],
]);

/** A member that serves. Owns the server and all sockets. */
export interface RunningMember {
  readonly server: EtcdServer;
  /** Stops serving; resolves when the data directory is free again. May be called twice. */
  close(): Promise<void>;
}

/**
 * Starts the member and begins to serve.
 *
 * @throws {KvdError | StartError} why it cannot; the process has to end then, which closes what was opened.
 *   After `E_DISCOVERY_FULL` all is closed already. A code that begins with `E_DISCOVERY` tells what became
 *   of the discovery token.
 */
export async function startMember(config: KvdConfig, logger: RootLogger): Promise<RunningMember> {
  const log = logger.child({ pkg: "etcdmain" });
  checkInitialCluster(config.server.initialCluster);
  const rootPassword = await readPassword(config.rootPasswordFile, "root-password-file");
  const known = await withSrvCluster(config, logger);

  const limits = openConnectionLimits(log);
  const peers = new Listeners("peers", config.httpEngine, { limit: limits.peers, logger: log });
  const clients = new Listeners("client requests", config.httpEngine, { limit: limits.clients, logger: log });
  const [forPeers, forClients] = [lateHandler(), lateHandler(WHILE_STARTING)];
  if (isSystemTrusted(config)) trustSystem(log);
  const certificates: Certificates[] = [];
  const open = async (kind: TlsKind, files: TlsFiles, urls: readonly string[]): Promise<Certificates> => {
    const opened = await Certificates.open(kind, files, urls, { logger: log, clock: systemClock });
    certificates.push(opened);
    return opened;
  };
  let hasNewDirectory = false;
  try {
    const peerTls = await open("peer", config.peerTls, config.listenPeerUrls);
    await peers.listen(config.listenPeerUrls, forPeers.handle, peerTls.listen);
    peerTls.watch((tls) => peers.useCertificates(tls));
    const clientTls = await open("client", config.clientTls, config.listenClientUrls);
    await clients.listen(config.listenClientUrls, forClients.handle, clientTls.listen);
    clientTls.watch((tls) => {
      clients.useCertificates(tls);
      warnOfOtherNames(config, clientTls, log); // a renewal may have forgotten one
    });
    hasNewDirectory = await ensureWritable(config.server.dataDir);

    const server = await createServer(
      { ...(await withDiscoveredCluster(known, config, logger)), peerTls: peerTls.dial },
      { logger, isWatched: true },
    );
    forPeers.serve(server.peerHandler);
    const watched = { server, self: config.server, listenPeerUrls: config.listenPeerUrls };
    const deps = { logger: logger.child({ pkg: "etcdserver" }), clock: systemClock };
    watch({ ...watched, isCertifiedFor: (url) => peerTls.isFor(url) }, deps);
    correctLoneUrls(watched, deps);
    const metrics = new KeyMetrics();
    const console = consoleFor(config.ui);
    const handler = clientHandler(server, {
      repeatsReads: true,
      now: () => systemClock.unixNanos(),
      logger: logger.child({ pkg: "etcdhttp" }),
      process: processView(
        logger,
        new MetricsPage(
          { server, certificates, clients: limits.clients, diskUsage: sharedDiskUsage(config.server) },
          metrics,
        ),
      ),
      metrics,
      ...(console === null ? {} : { console }),
    });
    const checks = { origins: config.cors, hosts: config.hostWhitelist };
    const checked = withBrowserChecks(withCors(handler, config.cors), checks);
    forClients.serve(withRequestLog(checked, logger.child({ pkg: "etcdhttp" })));
    warnOfUselessUrls(config, log);
    warnOfDeafness(config, log);
    warnOfOtherNames(config, clientTls, log);
    const [url] = config.server.advertiseClientUrls;
    if (console !== null && url !== undefined) log.info(`the console is at ${url.replace(/\/$/, "")}/ui/`);
    if (rootPassword !== null) void recoverRoot(server, rootPassword, log);
    if (config.server.forceNewCluster) void tellOfUsers(server, log);
    return {
      server,
      async close() {
        // Clients go elsewhere while everything still works. Then their port closes, and the server hands leadership
        // over and answers who waits for it: that takes the connections to other members, so these go last.
        for (const one of certificates) one.close();
        if (server.members().length > 1) await clients.drain(CLIENTS_LEAVE_MS);
        const left = clients.close(ANSWERED_WITHIN_MS);
        await server.close();
        await Promise.race([left, delay(ANSWERS_READ_MS, undefined, { ref: false })]);
        await peers.close();
      },
    };
  } catch (error) {
    for (const one of certificates) one.close();
    clients.announceClose();
    peers.announceClose();
    if (hasNewDirectory) await takeBack(config.server.dataDir);
    // A proxy takes the addresses over. Else the end of the process frees them, and nothing that clients
    // do may come between the failure and the line that says why.
    if (error instanceof KvdError && error.code === "E_DISCOVERY_FULL") {
      await Promise.all([clients.close(), peers.close()]);
    }
    throw error;
  }
}

/** Whether members, or clients that have to show certificates, are judged without an authority of the flags. */
function isSystemTrusted({ peerTls, clientTls, listenPeerUrls }: KvdConfig): boolean {
  const areMembersSecure = peerTls.certFile !== "" || listenPeerUrls.some(isSecure);
  return (areMembersSecure && !namesAuthority(peerTls)) || isJudgedBySystem(clientTls);
}

/** Who forgets the one flag of a pair has a member that runs and that nobody reaches. */
function warnOfDeafness({ listenPeerUrls, listenClientUrls, server }: KvdConfig, log: Logger): void {
  const pairs = [
    ["--listen-peer-urls", listenPeerUrls, server.initialAdvertisePeerUrls],
    ["--listen-client-urls", listenClientUrls, server.advertiseClientUrls],
  ] as const;
  for (const [flag, listening, advertised] of pairs) {
    const elsewhere = advertised.filter((url) => !isOwnMachine(url));
    const isDeaf = listening.every((url) => isOwnMachine(url) && !isEveryAddress(url));
    if (!isDeaf || elsewhere.length === 0) continue;
    log.warn(
      `${flag}: others look for this member at ${elsewhere.join(" and ")}, and it listens only on ${listening.join(" and ")}, for this machine alone. Unless a proxy here passes them on, they do not reach it`,
    );
  }
}

/** kvctl, proxies and many clients go where members say that they are. */
function warnOfUselessUrls({ server }: KvdConfig, log: Logger): void {
  const isAlone = server.initialAdvertisePeerUrls.every(isOwnMachine);
  const useless = server.advertiseClientUrls.filter(isAlone ? isEveryAddress : isOwnMachine);
  if (useless.length === 0) return;
  log.warn(
    `--advertise-client-urls: on another machine ${useless.join(" and ")} leads to that machine itself, and kvctl and proxies there do not find this member`,
  );
}

/** Who goes where members say that they are does not connect where the certificate is for another name. */
function warnOfOtherNames(
  { listenClientUrls, server }: KvdConfig,
  clientTls: Pick<Certificates, "isFor">,
  log: Logger,
): void {
  // Behind a proxy that speaks TLS for this member clients see the certificate of the proxy.
  if (!listenClientUrls.some(isSecure)) return;
  const unnamed = server.advertiseClientUrls.filter((url) => isSecure(url) && !clientTls.isFor(url));
  if (unnamed.length === 0) return;
  log.warn(
    `clientTLS: clients look for this member at ${unnamed.join(" and ")}, and its certificate is not for there: they refuse new connections to it. Give it a certificate with that name or address (subjectAltName); a wildcard with one name behind it, like *.etcd, does not count`,
  );
}
