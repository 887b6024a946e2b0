// Starts a member. Start reading here, and continue with member/etcd-server.ts.

import { warningsOnly } from "@kv/http";
import { nodeFileSystem } from "@kv/wal";
import { bootstrap } from "./start/bootstrap.ts";
import { bootstrapInMemory, memoryServerConfig, type MemoryServerConfig } from "./start/in-memory.ts";
import { systemClock } from "./runtime/clock.ts";
import { withDefaults, type ServerOptions } from "./config/config.ts";
import { EtcdServer } from "./member/etcd-server.ts";
import type { ServerDeps } from "./member/server-deps.ts";

export { EtcdServer };

/**
 * Starts a member: it bootstraps a cluster, joins one, or restarts from its data directory. `name` and
 * `dataDir` are enough for a single-member cluster. By default, warnings and errors are logged to stderr.
 *
 * @throws {StartError} If the member cannot start. Nothing is left running.
 */
export async function createServer(
  options: ServerOptions,
  deps: Partial<ServerDeps> = {},
): Promise<EtcdServer> {
  const { clock = systemClock, fileSystem = nodeFileSystem, logger = warningsOnly } = deps;
  const config = withDefaults(options);
  if (config.initialClusterState === "auto" && deps.onWaiting === undefined)
    throw new TypeError('initialClusterState "auto" requires onWaiting');
  let server: EtcdServer | null = null;
  const started = await bootstrap(config, {
    ...deps,
    clock,
    logger: logger.child({ pkg: "etcdserver" }),
    fileSystem,
    now: () => server?.expiryNanos() ?? clock.unixNanos(),
    yieldLoop: () => new Promise((resolve) => clock.defer(resolve)),
  });
  server = new EtcdServer(config, started, { ...deps, logger, clock });
  return server;
}

/**
 * Starts a single-member cluster that keeps its data only in memory, for testing clients.
 *
 * Apart from storage it behaves like `createServer`. It becomes the leader within a few event-loop iterations
 * and needs no peer URL.
 */
export function createMemoryServer(
  config: MemoryServerConfig,
  deps: Omit<ServerDeps, "fileSystem">,
): EtcdServer {
  const clock = deps.clock ?? systemClock;
  const started = bootstrapInMemory(config, () => clock.unixNanos());
  return new EtcdServer(memoryServerConfig(config), started, { logger: deps.logger, clock });
}
