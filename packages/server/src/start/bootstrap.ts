// Turns a configuration and a data directory into the state that a member starts from.

import { randomInt } from "node:crypto";
import { pathsOf, WalError } from "@kv/wal";
import { migrateDataDir } from "@kv/wal/internal";
import type { Store } from "@kv/store";
import { startClock } from "../cluster/probe-peers.ts";
import { NEWER_KVD_REQUIRED } from "../cluster/versions.ts";
import type { ServerConfig } from "../config/config.ts";
import { classify } from "../datadir/classify.ts";
import { inspect } from "../datadir/inspect.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { systemClock } from "../runtime/clock.ts";
import type { BootstrapDeps, StartContext } from "./context.ts";
import { convertRestored } from "./etcdutl-restore.ts";
import { restart, startEmpty } from "./open-storage.ts";
import { removeStrayDatabase, takeOver } from "./takeover/takeover.ts";

/** Opens or creates the member's storage. @throws {StartError} without harming the data. */
export function bootstrap(config: ServerConfig, deps: BootstrapDeps): Promise<Bootstrapped> {
  const { random = (n: number) => randomInt(n) } = deps;
  const clock = startClock(deps.clock ?? systemClock, config);
  const paths = pathsOf(config.dataDir, { walDir: config.walDir ?? "" });
  return start({ ...deps, config, clock, random, paths }).catch((error: unknown) => {
    throw error instanceof WalError ? asStartError(error) : error;
  });
}

/** Each conversion removes the evidence that has selected it. `converted` is the store that a takeover has in memory. */
async function start(context: StartContext, converted: Store | null = null): Promise<Bootstrapped> {
  const { config, fileSystem, logger } = context;
  const found = classify(await inspect(context), config);
  if ("warnings" in found) for (const warning of found.warnings) logger.warn(...warning);
  switch (found.kind) {
    case "empty":
      return startEmpty(context);
    case "etcd2-or-kv":
      return restart(context, converted);
    case "old-layout":
      await migrateDataDir(config.dataDir, fileSystem);
      logger.info("migrated the etcd 2.0.0 layout into the member directory");
      return start(context);
    case "etcdutl-restored":
      await convertRestored(found.restore, context);
      return start(context);
    case "etcd3":
    case "takeover-committed":
      return start(context, await takeOver(context));
    case "stray-database":
      await removeStrayDatabase(context);
      return start(context, converted);
    case "rejected":
      break;
  }
  throw found.error;
}

/** Wraps a WAL error in etcd's message, whose prefix operators match. */
export function asStartError(cause: WalError): StartError {
  const options = (code: string) => ({ cause, fields: { code, walError: cause.code } });
  // After a system error (disk, permissions, space) the WAL itself may be intact.
  if (cause.code === "E_LOCKED" || cause.systemCode !== null) {
    const code = cause.code === "E_LOCKED" ? "data-dir-locked" : "wal-io-error";
    return new StartError("E_DATA_DIR", `open wal error: ${cause.message}`, options(code));
  }
  // A layout error at a record is a format record from a later release.
  if (cause.code === "E_LAYOUT" && cause.at !== null)
    return new StartError("E_VERSION", cause.message, options(NEWER_KVD_REQUIRED.code));
  if (cause.code === "E_LAYOUT")
    return new StartError("E_DATA_DIR", cause.message, options("data-dir-layout"));
  const code = cause.code === "E_LOG_LOST" ? "wal-lost" : "wal-corrupt";
  return new StartError("E_LOG", `read wal error (${cause.message}) and cannot be repaired`, options(code));
}
