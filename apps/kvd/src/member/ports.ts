// The peer and client ports of a member, with their certificates. They listen before the member exists, and hold
// requests until they get its handlers.

import { setImmediate as nextIteration, setTimeout as delay } from "node:timers/promises";
import type { HttpHandler } from "@kv/rafthttp/http";
import { KeyMetrics, systemClock, type EtcdServer } from "@kv/server";
import type { KvdConfig } from "../config/config.ts";
import { warnIfSanMissing } from "../diagnostics/url-warnings.ts";
import { lateHandler, Listeners } from "../http/listeners.ts";
import { peerHosts } from "../http/own-hosts.ts";
import { DRAIN_MS, FLUSH_MS, serveClients, type ClientListeners } from "../http/serve-clients.ts";
import type { AuditWriter } from "../log/audit-writer.ts";
import type { Logger, RootLogger } from "../log/logger.ts";
import { openConnectionLimits } from "../process/fd-limit.ts";
import { isSecure } from "../tls/load.ts";
import { Certificates, type TlsSetup } from "../tls/reloader.ts";
import { maybeTrustSystem } from "../tls/system-ca.ts";
import { respondWhileStarting, respondWhileWaiting } from "./early-responses.ts";

/** Longer than any request takes, so that the server decides how long shutdown waits for responses. */
const CLOSE_GRACE_MS = 60_000;

/** What each step of a start needs. */
export interface StartContext {
  readonly config: KvdConfig;
  readonly logger: RootLogger;
  /** The logger of the start itself. */
  readonly log: Logger;
  readonly auditLog: AuditWriter | null;
  readonly audit: ReturnType<AuditWriter["options"]> | undefined;
}

/** The listeners of one member. */
export class Ports {
  readonly limits: ReturnType<typeof openConnectionLimits>;
  readonly metrics: KeyMetrics = new KeyMetrics();
  /** The certificates of the ports that have been opened. */
  readonly certificates: Certificates[] = [];
  /** Aborts when the shutdown begins. */
  readonly shutdown: AbortSignal;
  readonly #context: StartContext;
  readonly #shutdown = new AbortController();
  readonly #forPeers = lateHandler();
  readonly #forClients: ReturnType<typeof lateHandler>;
  #peers: Listeners | null = null;
  #clients: ClientListeners | null = null;
  /** Null until the client port serves the member. */
  #server: EtcdServer | null = null;

  constructor(context: StartContext) {
    const { config, log } = context;
    this.#context = context;
    this.limits = openConnectionLimits(log, { engine: config.httpEngine });
    this.shutdown = this.#shutdown.signal;
    this.#forClients = lateHandler((request) => respondWhileStarting(request, config));
    const hasPeerTls = config.peerTls.certFile !== "" || config.listenPeerUrls.some(isSecure);
    maybeTrustSystem(hasPeerTls ? config.peerTls : null, log);
  }

  /** Opens the peer port, and returns its certificates. */
  async listenForPeers(setup: TlsSetup): Promise<Certificates> {
    const { config, log } = this.#context;
    const tls = await this.#openCertificates(setup, config.listenPeerUrls);
    const acceptsHost = peerHosts(
      config,
      () => this.#server?.members().flatMap(({ peerUrls }) => peerUrls) ?? [],
    );
    const options = { limit: this.limits.peers, logger: log, rejectionOf: tls.rejectionOf, acceptsHost };
    const peers = (this.#peers = new Listeners("peers", config.httpEngine, options));
    await peers.listen(config.listenPeerUrls, this.#forPeers.handle, tls.listen);
    tls.watch((reloaded) => peers.useCertificates(reloaded));
    return tls;
  }

  /** Opens the client port, and returns its certificates. `ready` resolves when the member has caught up. */
  async listenForClients(setup: TlsSetup, ready: Promise<void>): Promise<Certificates> {
    const { config, logger, log, audit } = this.#context;
    const tls = await this.#openCertificates(setup, config.listenClientUrls);
    const isReady = (): boolean => this.#server?.readiness.isReady === true;
    this.#clients = await serveClients(config, this.#forClients.handle, {
      certificates: tls,
      onReload: () => warnIfSanMissing(config, tls, log),
      limit: this.limits.clients,
      logger: log,
      requestLogger: logger.child({ pkg: "etcdhttp" }),
      waitsForWrites: false,
      audit,
      servesV3: () => this.#server?.readiness.isReady === true && this.#server.hasV3Api,
      ready,
      // A proxy that offers both protocols needs HTTP/2 for gRPC. Probes must reach a member that is not ready.
      prefersHttp2: config.server.replaceEtcd3 ? isReady : undefined,
      grpcMetrics: this.metrics.grpc,
    });
    return tls;
  }

  /** Serves both ports while the member waits for others to bootstrap or to add it. */
  serveWaiting(peerHandler: HttpHandler): void {
    const { config } = this.#context;
    this.servePeers(peerHandler);
    this.#forClients.serve(
      (request) => respondWhileStarting(request, config) ?? respondWhileWaiting(request),
    );
  }

  servePeers(handler: HttpHandler): void {
    this.#forPeers.serve(handler);
  }

  serveClients(server: EtcdServer, handler: HttpHandler): void {
    this.#forClients.serve(handler);
    this.#server = server;
  }

  /**
   * Shuts the member down. Clients drain while the member still works, and then their port closes. The server transfers
   * leadership and finishes pending requests, which needs the peer connections, so those close last.
   */
  async close(server: EtcdServer): Promise<void> {
    this.#stopReloading();
    this.#shutdown.abort();
    await nextIteration(); // lets watch streams write their last event
    await this.#clients?.drain(server.members().length > 1 ? DRAIN_MS : 0);
    const closed = this.#clients?.close(CLOSE_GRACE_MS) ?? Promise.resolve();
    await server.close();
    await Promise.race([closed, delay(FLUSH_MS, undefined, { ref: false })]);
    await Promise.all([this.#peers?.close(), this.#context.auditLog?.flush()]);
  }

  /** Logs that the ports stop after a failed start. They stay open until `release`, or until the process exits. */
  abandon(): void {
    this.#stopReloading();
    this.#clients?.logStopping();
    this.#peers?.logStopping();
  }

  /** Closes the ports after a failed start. */
  async release(): Promise<void> {
    await Promise.all([this.#clients?.close(), this.#peers?.close()]);
  }

  async #openCertificates(setup: TlsSetup, urls: readonly string[]): Promise<Certificates> {
    const opened = await Certificates.open(setup, urls, { logger: this.#context.log, clock: systemClock });
    this.certificates.push(opened);
    return opened;
  }

  #stopReloading(): void {
    for (const set of this.certificates) set.close();
  }
}
