// Starts the member, proxy or gateway. A member whose discovered cluster is full may fall back to proxy mode.

import { isLocalAddress } from "./config/listen-url.ts";
import { checkProxyConfig } from "./config/config.ts";
import type { KvdConfig } from "./config/config.ts";
import { KvdError } from "./errors.ts";
import type { RootLogger } from "./log/logger.ts";
import { startMember } from "./member/start.ts";
import type { Running } from "./running.ts";
import { startProxy } from "./proxy/start.ts";
import { validate } from "./validate.ts";

/**
 * Starts the member, proxy or gateway. Calls `onWaiting` if the start depends on other members.
 *
 * @throws {KvdError | StartError} if startup fails.
 */
export async function start(config: KvdConfig, logger: RootLogger, onWaiting?: () => void): Promise<Running> {
  const log = logger.child({ pkg: "etcdmain" });
  if (config.gateway === null && config.isDefaultDataDir)
    log.notice(`no data-dir provided, using default data-dir ./${config.server.dataDir}`);
  const validated = await validate(config, log);
  const { mode, isInitialized } = validated;
  if (config.gateway !== null) {
    // Import lazily, so that members do not load the gateway bundle.
    const { startGateway } = await import("./gateway/start.ts");
    return startGateway(config, config.gateway, validated, logger);
  }
  if (isInitialized)
    log.notice(`the server is already initialized as ${mode} before, starting as etcd ${mode}...`);
  if (mode === "proxy") return startProxy(config, validated, logger);
  try {
    return { ...(await startMember(config, validated, logger, onWaiting)), isNew: !isInitialized };
  } catch (error) {
    if (!(error instanceof KvdError) || !error.code.startsWith("E_DISCOVERY")) throw error;
    if (error.code !== "E_DISCOVERY_FULL" || config.discovery.fallback === "exit") {
      logDiscoveryFailure(error, config, logger);
      throw new KvdError("E_EXPLAINED", error.message, { cause: error });
    }
    log.notice("discovery cluster full, falling back to proxy");
    checkProxyConfig(config, log);
    return startProxy(config, validated, logger);
  }
}

/** Logs etcd's explanation of a discovery failure. */
function logDiscoveryFailure(error: KvdError, config: KvdConfig, logger: RootLogger): void {
  const log = logger.child({ pkg: "etcdmain" });
  const { name, dataDir } = config.server;
  const token = config.discovery.url;
  const { fields } = error;
  if (error.code === "E_DISCOVERY_DUPLICATE_ID") {
    log.error(`member "${name}" has previously registered with discovery service token (${token}).`, fields);
    log.error(
      `But etcd could not find valid cluster configuration in the given data dir (${dataDir}).`,
      fields,
    );
    log.info("Please check the given data dir path if the previous bootstrap succeeded");
    log.info("or use a new discovery token if the previous bootstrap failed.");
    const urls = config.server.initialAdvertisePeerUrls;
    if (urls.every(isLocalAddress)) {
      log.warn("peer URLs are local, so another machine may have registered the same member ID", {
        code: "discovery-local-peer-urls",
        urls: urls.join(","),
      });
    }
    return;
  }
  if (error.code === "E_DISCOVERY_DUPLICATE_NAME") {
    log.error(`member with duplicated name has registered with discovery service token(${token}).`, fields);
    log.error("please check (cURL) the discovery token for more information.", fields);
    log.error(
      "please do not reuse the discovery token and generate a new one to bootstrap the cluster.",
      fields,
    );
    return;
  }
  log.error(`failed to join discovery cluster (${error.message})`, fields);
  log.info(`discovery token ${token} was used, but failed to bootstrap the cluster.`);
  log.info("please generate a new discovery token and try to bootstrap again.");
}
