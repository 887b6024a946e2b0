// The inputs of a member's start.

import type { Logger } from "@kv/http";
import type { HttpHandler } from "@kv/rafthttp";
import type { DataDirPaths, FileSystem } from "@kv/wal";
import type { ServerConfig } from "../config/config.ts";
import type { Clock } from "../runtime/clock.ts";

export interface BootstrapDeps {
  readonly logger: Logger;
  readonly fileSystem: FileSystem;
  /** Unix time in nanoseconds, used only to print TTLs. */
  readonly now: () => bigint;
  /** Yields to the event loop during long work. Default: `setImmediate`. */
  readonly yieldLoop?: () => Promise<void>;
  /** This and the following are described in `ServerDeps`. */
  readonly clock?: Clock;
  readonly random?: ((n: number) => number) | undefined;
  readonly onWaiting?: ((peerHandler: HttpHandler) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The inputs of every start-up step. */
export interface StartContext extends BootstrapDeps {
  readonly config: ServerConfig;
  readonly paths: DataDirPaths;
  readonly clock: Clock;
  readonly random: (n: number) => number;
}
