// Decides what this process is: what its data directory says, else what the flags say; and a member
// that finds its cluster full may become a proxy.

import { systemClock } from "@kv/server";
import type { EtcdServer, StopReason } from "@kv/server";
import { isOwnMachine } from "./address.ts";
import type { KvdConfig } from "./config.ts";
import { inspectDataDir, refuseLeftovers } from "./data-dir.ts";
import { KvdError } from "./errors.ts";
import type { RootLogger } from "./logger.ts";
import { startMember } from "./start-member.ts";
import { startProxy } from "./start-proxy.ts";

const PAUSE_MS = 100;

/** A member or a proxy that has started. */
export interface Running {
  /** Resolves when it serves, or only waits for the other members, or for etcd. */
  readonly ready: Promise<void>;
  /** Resolves when it stops by itself; a proxy never does. */
  readonly stopped: Promise<StopReason>;
  /** What it is doing, for whoever asks with SIGQUIT. */
  state(): Readonly<Record<string, unknown>>;
  /** Stops serving. May be called twice. */
  close(): Promise<void>;
}

/**
 * Starts what this process is to be.
 *
 * @throws {KvdError | StartError} why it cannot
 */
export async function start(config: KvdConfig, logger: RootLogger): Promise<Running> {
  const log = logger.child({ pkg: "etcdmain" });
  if (config.gateway !== null) {
    // Whoever runs a member need not load it.
    const { startGateway } = await import("./start-gateway.ts");
    return startGateway(config, config.gateway, logger);
  }
  const { dataDir, walDir } = config.server;
  if (config.isDefaultDataDir) log.warn(`no data-dir provided, using default data-dir ./${dataDir}`);
  for (const dir of [dataDir, walDir ?? dataDir]) await refuseLeftovers(dir);
  const kind = await inspectDataDir(dataDir, log);
  if (kind !== "empty") {
    log.notice(`the server is already initialized as ${kind} before, starting as etcd ${kind}...`);
  }
  if (kind === "proxy" || (kind === "empty" && config.proxy.mode !== "off")) {
    return asRunningProxy(config, logger);
  }
  try {
    return await asRunningMember(config, logger);
  } catch (error) {
    if (!(error instanceof KvdError) || !error.code.startsWith("E_DISCOVERY")) throw error;
    if (error.code !== "E_DISCOVERY_FULL" || config.discovery.fallback === "exit") {
      explain(error, config, logger);
      throw new KvdError("E_EXPLAINED", error.message, { cause: error });
    }
    log.notice("discovery cluster full, falling back to proxy");
    return asRunningProxy(config, logger);
  }
}

async function asRunningMember(config: KvdConfig, logger: RootLogger): Promise<Running> {
  const member = await startMember(config, logger);
  return {
    ready: untilServing(member.server),
    stopped: member.server.stopped,
    state: () => ({
      member: member.server.id,
      leader: member.server.leader,
      raftTerm: member.server.raftTerm,
      raftIndex: member.server.raftIndex,
      etcdIndex: member.server.etcdIndex,
    }),
    close: () => member.close(),
  };
}

async function asRunningProxy(config: KvdConfig, logger: RootLogger): Promise<Running> {
  const proxy = await startProxy(config, logger);
  return {
    ready: Promise.resolve(),
    stopped: Promise.withResolvers<StopReason>().promise,
    state: () => ({ endpoints: proxy.endpoints.available }),
    close: () => proxy.close(),
  };
}

/** A member whose others are away has done what it can: whoever waits for it may have to start them. */
async function untilServing(server: EtcdServer): Promise<void> {
  const { signal } = new AbortController();
  while ((await server.readiness.wait("log", signal)) !== null) {
    if (!server.metrics().hasLeader && server.members().length > 1) return;
    // A long log is still being applied. One look after the other.
    await new Promise<void>((resolve) => systemClock.after(PAUSE_MS, resolve));
  }
}

/** What etcd says about a token that did not lead to a cluster. */
function explain(error: KvdError, config: KvdConfig, logger: RootLogger): void {
  const log = logger.child({ pkg: "etcdmain" });
  const { name, dataDir } = config.server;
  const token = config.discovery.url;
  if (error.code === "E_DISCOVERY_DUPLICATE_ID") {
    log.error(`member "${name}" has previously registered with discovery service token (${token}).`);
    log.error(`But etcd could not find valid cluster configuration in the given data dir (${dataDir}).`);
    log.info("Please check the given data dir path if the previous bootstrap succeeded");
    log.info("or use a new discovery token if the previous bootstrap failed.");
    const urls = config.server.initialAdvertisePeerUrls;
    if (urls.every(isOwnMachine)) {
      log.warn(
        `or was it another machine? Its id is made of --initial-advertise-peer-urls, and ${urls.join(" and ")} is what each machine calls itself: name the address at which others find it, on all of them, with a new token`,
      );
    }
    return;
  }
  if (error.code === "E_DISCOVERY_DUPLICATE_NAME") {
    log.error(`member with duplicated name has registered with discovery service token(${token}).`);
    log.error("please check (cURL) the discovery token for more information.");
    log.error("please do not reuse the discovery token and generate a new one to bootstrap the cluster.");
    return;
  }
  log.error(`failed to join discovery cluster (${error.message})`);
  log.info(`discovery token ${token} was used, but failed to bootstrap the cluster.`);
  log.info("please generate a new discovery token and try to bootstrap again.");
}
