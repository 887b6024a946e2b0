// Starts a member. Start reading here, and continue with etcd-server.ts.

import type { HttpHandler } from "@kv/rafthttp";
import { nodeFileSystem, type FileSystem } from "@kv/wal";
import { bootstrap } from "./start/bootstrap.ts";
import { bootstrapInMemory, memoryServerConfig, type MemoryServerConfig } from "./start/in-memory.ts";
import { systemClock, type Clock } from "./clock.ts";
import { withDefaults } from "./config.ts";
import type { ServerOptions } from "./public-config.ts";
import type { MemberState } from "./diagnostics/checks.ts";
import type { Check } from "./diagnostics/runner.ts";
import type { AuditLogOptions } from "./http/audit-log.ts";
import { warningsOnly, type Logger } from "./logger.ts";
import { EtcdServer } from "./etcd-server.ts";

export { EtcdServer };

/** The server's injectable dependencies. */
export interface ServerDeps {
  readonly logger: Logger;
  /**
   * Default: the system clock. Pass the same time source to `clientHandler` as `now`, or TTLs will be wrong.
   */
  readonly clock?: Clock;
  /** Default: the real file system. */
  readonly fileSystem?: FileSystem;
  /** Returns a random integer in [0, n), for election timeouts and IDs. Default: `crypto.randomInt`. */
  readonly random?: (n: number) => number;
  /**
   * Called at most once, if the start depends on the member's peers. Serve `peerHandler` on the peer URLs until
   * `createServer` resolves, which can take indefinitely. Required with `initialClusterState: "auto"`.
   */
  readonly onWaiting?: (peerHandler: HttpHandler) => void;
  /** Cancels a start that waits for its peers: `createServer` rejects with the abort reason. */
  readonly signal?: AbortSignal;
  /** The version of the program that runs this member, which the console shows. Default: none. */
  readonly programVersion?: string;
  /** Records the membership changes of `initialClusterState: "auto"`. For client requests, use `withAuditLog`. */
  readonly auditLog?: AuditLogOptions | undefined;
  /** Additional diagnostic checks. Each replaces the built-in check with the same code. */
  readonly checks?: readonly Check<MemberState>[];
  /**
   * Turns off the warnings `peer-url-mismatch` and `not-a-member`.
   *
   * @deprecated Pass `checks` with these codes instead.
   */
  readonly isWatched?: boolean;
}

/**
 * Starts a member: it bootstraps a cluster, joins one, or restarts from its data directory. `name` and
 * `dataDir` are enough for a single-member cluster. By default, warnings and errors are logged to stderr.
 *
 * @throws {StartError} If the member cannot start. Nothing is left running.
 */
export async function createServer(
  options: ServerOptions<"auto">,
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
