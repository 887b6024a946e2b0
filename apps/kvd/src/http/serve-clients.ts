// Opens the client listeners of a member, proxy or gateway, with the middleware that all three share.

import { WarningLimiter } from "@kv/rafthttp/internal";
import type { HttpHandler } from "@kv/rafthttp/http";
import { systemClock, withBrowserChecks, withCors } from "@kv/server";
import { withAuditLog } from "@kv/server/internal/member";
import type { ConnectionLimit } from "@kv/server";
import type { AuditLogOptions } from "@kv/server/internal/member";
import { GrpcCode, grpcFailure, grpcTransport, isGrpcCall, type GrpcMetrics } from "@kv/server/internal/grpc";
import type { KvdConfig } from "../config/config.ts";
import { addressOf } from "../config/listen-url.ts";
import type { Logger } from "../log/logger.ts";
import type { Certificates } from "../tls/reloader.ts";
import { InflightWrites } from "./inflight-writes.ts";
import { Listeners } from "./listeners.ts";
import { serveMetrics } from "./metrics-listeners.ts";
import { clientHosts } from "./own-hosts.ts";
import { withRequestLog } from "./request-log.ts";

/** The drain time if clients have another server to go to. Clients that send more often lose no request. */
export const DRAIN_MS = 1_000;

/** How long clients may take to read their last responses at shutdown. */
export const FLUSH_MS = 2_000;

const V3_NOT_SERVED = grpcFailure(
  GrpcCode.Unimplemented,
  "a kvd proxy or gateway does not serve the v3 API over gRPC: connect to a member, or for etcdctl set ETCDCTL_API=2",
);

interface ServeOptions {
  /** The client certificates, which are reloaded from now on. The caller closes them. */
  readonly certificates: Certificates;
  readonly onReload?: () => void;
  /** The handler for the metrics URLs. Default: the clients' handler. */
  readonly metricsHandler?: HttpHandler;
  readonly limit: ConnectionLimit;
  readonly logger: Logger;
  readonly requestLogger: Logger;
  /** Makes `drain` wait for writes in flight. Needed if closing a connection cancels its request. */
  readonly waitsForWrites: boolean;
  readonly audit?: AuditLogOptions | undefined;
  /** Reports whether a member has the v3 API yet. Without it, gRPC calls do not reach the handler. */
  readonly servesV3?: () => boolean;
  /** Resolves when a member can serve. gRPC clients cannot connect until then. */
  readonly ready?: Promise<void>;
  /** Reports whether TLS clients that also offer HTTP/1.1 get HTTP/2. Default: never. */
  readonly prefersHttp2?: (() => boolean) | undefined;
  readonly grpcMetrics?: GrpcMetrics;
}

export type ClientListeners = Pick<Listeners, "drain" | "close" | "logStopping">;

/**
 * Serves `handler` on the client URLs, and its probes and metrics on the metrics URLs.
 *
 * @throws {KvdError} `E_LISTEN`, `E_TLS`
 */
export async function serveClients(
  config: KvdConfig,
  handler: HttpHandler,
  options: ServeOptions,
): Promise<ClientListeners> {
  const { certificates, onReload, metricsHandler = handler } = options;
  const metrics = await serveMetrics(config, metricsHandler, options);
  const clients = await serveClientUrls(config, handler, {
    ...options,
    onReload() {
      if (certificates.listen !== null) metrics.useCertificates(certificates.listen);
      onReload?.();
    },
  });
  return {
    ...clients,
    close: async (graceMs) => void (await Promise.all([clients.close(graceMs), metrics.close()])),
  };
}

/** Adds CORS, origin and host checks, and request logging. */
async function serveClientUrls(
  config: KvdConfig,
  handler: HttpHandler,
  options: ServeOptions,
): Promise<ClientListeners> {
  const { listenClientUrls, httpEngine, cors, hostWhitelist } = config;
  const { certificates, onReload, limit, logger, requestLogger, waitsForWrites, audit, servesV3 } = options;
  const http2 = {
    ...grpcTransport(servesV3 ?? (() => false), options.grpcMetrics),
    ready: options.ready,
    isPreferred: options.prefersHttp2,
    isForwarding: servesV3 === undefined,
  };
  const { rejectionOf } = certificates;
  // A whitelist restricts every listener without TLS, in the middleware, whose denials are audited.
  const hasWhitelist = hostWhitelist.length > 0;
  const acceptsHost = hasWhitelist ? () => true : clientHosts(config);
  const advertised = config.server.advertiseClientUrls.map((url) => addressOf(url).host);
  const hosts = hasWhitelist ? [...hostWhitelist, ...advertised] : [];
  const listeners = new Listeners("client requests", httpEngine, {
    limit,
    logger,
    http2,
    rejectionOf,
    acceptsHost,
  });
  const writes = new InflightWrites(systemClock);
  const tracked = waitsForWrites ? writes.track(handler) : handler;
  const served = servesV3 === undefined ? withoutGrpc(tracked, logger) : tracked;
  const checked = withBrowserChecks(withCors(served, cors), { origins: cors, hosts });
  const audited = audit ? withAuditLog(checked, audit) : checked;
  try {
    await listeners.listen(listenClientUrls, withRequestLog(audited, requestLogger), certificates.listen);
  } catch (error) {
    listeners.logStopping();
    throw error;
  }
  certificates.watch((tls) => {
    listeners.useCertificates(tls);
    onReload?.();
  });
  return {
    drain: (limitMs) => listeners.drain(limitMs).then(() => writes.drain()),
    close: (graceMs) => listeners.close(graceMs),
    logStopping: () => listeners.logStopping(),
  };
}

function withoutGrpc(handler: HttpHandler, logger: Logger): HttpHandler {
  const warnings = new WarningLimiter(logger, systemClock);
  return (request) => {
    if (!isGrpcCall(request)) return handler(request);
    warnings.warn("rejected v3 API request", { code: "v3-api-unsupported", from: request.remote.address });
    return V3_NOT_SERVED;
  };
}
