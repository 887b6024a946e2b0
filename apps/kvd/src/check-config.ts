// Implements --check-config: the validation of a start, and the warnings that would follow it. It is safe to run
// while the member is running.

import { nodeFileSystem, systemClock } from "@kv/server";
import { checkDataDir, checkFirstStart } from "@kv/server/internal/member";
import { HISTORY_SHORTENED, initialLevelOf, shortRetention } from "@kv/server/internal";
import type { KvdConfig } from "./config/config.ts";
import { checkDiscovery } from "./discovery/initial-cluster.ts";
import { KvdError } from "./errors.ts";
import { AuditWriter } from "./log/audit-writer.ts";
import type { Logger } from "./log/logger.ts";
import { checkWritable } from "./member/data-dir.ts";
import { Certificates, type TlsSetup } from "./tls/reloader.ts";
import { validate } from "./validate.ts";

/**
 * Validates the settings and the files that they name, and logs the warnings that a start would log for them.
 *
 * @throws {KvdError | StartError} with the error that a start would fail with, or if a certificate has expired.
 */
export async function checkConfig(config: KvdConfig, logger: Logger): Promise<void> {
  const { server } = config;
  for (const { message, ...fields } of config.warnings) logger.warn(message, fields);
  const { mode, clientTls, peerTls } = await validate(config, logger);
  await inspectCertificates(clientTls, config.listenClientUrls, logger);
  await inspectCertificates(peerTls, mode === "member" ? config.listenPeerUrls : [], logger);
  // A start creates the file instead.
  if (config.auditLog.path !== "") await AuditWriter.check(config.auditLog.path);
  if (mode !== "member") return;
  const retention = initialLevelOf(server) > 0 ? shortRetention(server) : null;
  if (retention !== null)
    logger.warn(HISTORY_SHORTENED.message, { code: HISTORY_SHORTENED.code, ...retention });
  // A start makes the following checks while it opens the data directory.
  await checkWritable(server.dataDir);
  const { isEmpty } = await checkDataDir(server, { fileSystem: nodeFileSystem, logger });
  if (!isEmpty) return;
  // A mistyped directory would otherwise pass like the member's own.
  logger.notice("found no member data, so the check assumes a first start", { dataDir: server.dataDir });
  if (config.discovery.url !== "") checkDiscovery(config);
  else if (config.discoverySrv === "") await checkFirstStart(server);
}

async function inspectCertificates(setup: TlsSetup, urls: readonly string[], logger: Logger): Promise<void> {
  const { kind, files } = setup;
  const { expiresAtMs } = await Certificates.open(setup, urls, { logger, clock: systemClock });
  // A start only warns, because the certificate can be renewed while kvd runs.
  if (expiresAtMs !== null && expiresAtMs <= systemClock.unixMs()) {
    throw new KvdError("E_TLS", "certificate has expired", {
      fields: { code: "tls-cert-expired", kind, certFile: files.certFile },
    });
  }
}
