// What all parts of a member share. It is complete before the first part is created.

import { randomInt } from "node:crypto";
import type { Logger } from "@kv/http";
import { nodeFileSystem, type FileSystem } from "@kv/wal";
import type { ServerConfig } from "../config/config.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import type { Clock } from "../runtime/clock.ts";
import { Stats } from "../stats/stats.ts";
import type { Counts } from "./collect-metrics.ts";
import type { ServerDeps } from "./server-deps.ts";

export interface MemberContext extends ServerDeps {
  readonly config: ServerConfig;
  readonly started: Bootstrapped;
  readonly clock: Clock;
  readonly fileSystem: FileSystem;
  /** The parent of `logger`, for components that log under another name. */
  readonly rootLogger: Logger;
  readonly random: (n: number) => number;
  readonly stats: Stats;
  readonly counts: Counts;
}

export function memberContext(
  config: ServerConfig,
  started: Bootstrapped,
  deps: ServerDeps & { readonly clock: Clock },
): MemberContext {
  return {
    ...deps,
    config,
    started,
    fileSystem: deps.fileSystem ?? nodeFileSystem,
    logger: deps.logger.child({ pkg: "etcdserver" }),
    rootLogger: deps.logger,
    random: deps.random ?? ((n) => randomInt(n)),
    stats: new Stats(config.name, started.id, deps.clock),
    counts: { reads: 0, recursiveReads: 0, staleReads: 0, watches: 0, leaderChanges: 0 },
  };
}
