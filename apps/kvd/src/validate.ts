// The validation that a start and --check-config share. It finds whatever the settings and the files that they
// name make impossible, and it binds no port, contacts no peer and writes no file.

import { checkInitialCluster, checkProxyConfig } from "./config/config.ts";
import type { KvdConfig } from "./config/config.ts";
import { readPassword } from "./config/password-file.ts";
import { KvdError } from "./errors.ts";
import { checkListenUrls } from "./http/listen-addresses.ts";
import type { Logger } from "./log/logger.ts";
import { inspectDataDir, rejectUnexpandedPath } from "./member/data-dir.ts";
import { hasKeyPair, isSecure } from "./tls/load.ts";
import { readTlsSetup, type TlsSetup } from "./tls/reloader.ts";

/** What the process runs as, and whether its data directory has been used. */
interface Role {
  readonly mode: "member" | "proxy" | "gateway";
  readonly isInitialized: boolean;
}

/** The role, and the contents of the files. A start must not read them again, because a file may be a pipe. */
export interface Validated extends Role {
  /** From --root-password-file for a member, or from --gateway-password-file for a gateway. */
  readonly password: string | null;
  readonly clientTls: TlsSetup;
  /** The files for peers, or a gateway's files for etcd. */
  readonly peerTls: TlsSetup;
}

/** etcd 3's message, which scripts wait for. */
const METRICS_CERT_REQUIRED =
  "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";

/**
 * Selects the role and validates the settings for it. An initialized data directory takes precedence over --proxy.
 *
 * @throws {KvdError}
 */
export async function validate(config: KvdConfig, logger: Logger): Promise<Validated> {
  const { server, gateway } = config;
  const role = await roleOf(config, logger);
  if (role.mode === "proxy") checkProxyConfig(config, logger);
  // A proxy that has run before may have its peers in a file.
  if (role.mode === "member" || (role.mode === "proxy" && !role.isInitialized))
    checkInitialCluster(server.initialCluster);
  const password = await passwordOf(config, role);

  const peerUrls = role.mode === "member" ? config.listenPeerUrls : [];
  checkKeyPairsPresent(config, peerUrls);
  checkCertAuth(config, role);
  const peerTls = await readTlsSetup(gateway ? "gateway" : "peer", gateway?.tls ?? config.peerTls, logger);
  const clientTls = await readTlsSetup("client", config.clientTls, logger);
  await checkListenUrls([...peerUrls, ...config.listenMetricsUrls, ...config.listenClientUrls]);
  return { ...role, password, clientTls, peerTls };
}

async function roleOf({ server, gateway, proxy }: KvdConfig, logger: Logger): Promise<Role> {
  if (gateway !== null) return { mode: "gateway", isInitialized: false };
  for (const dir of [server.dataDir, server.walDir ?? server.dataDir]) await rejectUnexpandedPath(dir);
  const kind = await inspectDataDir(server.dataDir, logger, server);
  if (kind !== "empty") return { mode: kind, isInitialized: true };
  return { mode: proxy.mode === "off" ? "member" : "proxy", isInitialized: false };
}

async function passwordOf({ gateway, rootPasswordFile }: KvdConfig, { mode }: Role): Promise<string | null> {
  if (gateway !== null) return readPassword(gateway.passwordFile, "gateway-password-file");
  return mode === "member" ? readPassword(rootPasswordFile, "root-password-file") : null;
}

function checkKeyPairsPresent(config: KvdConfig, peerUrls: readonly string[]): void {
  const securePeerUrl = peerUrls.find(isSecure);
  if (securePeerUrl !== undefined && !hasKeyPair(config.peerTls))
    throw certRequired(cannotListen(securePeerUrl));
  if (hasKeyPair(config.clientTls)) return;
  const message = cannotListen("given listener");
  if (config.listenClientUrls.some(isSecure)) throw certRequired(message);
  if (config.listenMetricsUrls.some(isSecure))
    throw certRequired(config.server.replaceEtcd3 ? METRICS_CERT_REQUIRED : message);
}

function checkCertAuth({ certAuthErrors: { client, peer } }: KvdConfig, { mode }: Role): void {
  const message = client ?? (mode === "member" ? peer : null);
  if (message !== null) throw new KvdError("E_TLS", message, { fields: { code: "tls-cert-auth-unclear" } });
}

function cannotListen(listener: string): string {
  return `cannot listen on TLS for ${listener}: KeyFile and CertFile are not presented`;
}

function certRequired(message: string): KvdError {
  return new KvdError("E_TLS", message, { fields: { code: "tls-cert-required" } });
}
