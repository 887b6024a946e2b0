// Runs the checks of a start that depend only on the settings and the data directory, for `kvd --check-config`. It
// locks nothing, writes nothing and contacts no peer, so the member may be running.

import { setImmediate } from "node:timers/promises";
import { pathsOf, WalError } from "@kv/wal";
import { stateOf } from "@kv/wal/internal";
import { Snapshotter } from "@kv/wal/snap";
import { TAKEOVER_RECORD_BYTES } from "../auth/accounts/takeover-record.ts";
import { checkTakeoverMtls } from "../auth/takeover/takeover-mtls.ts";
import { newStore } from "../cluster/cluster.ts";
import type { ServerConfig } from "../config/config.ts";
import { levelOfWalFormat } from "../config/feature-level.ts";
import { classify } from "../datadir/classify.ts";
import { inspect, scanLastSegment } from "../datadir/inspect.ts";
import { asStartError } from "./bootstrap.ts";
import type { StartContext } from "./context.ts";
import { checkAutoLevel, readFounding, requiresRaisedLevel } from "./initial-level.ts";
import { joinUrls } from "./join.ts";
import { validateInitialCluster } from "./new-cluster.ts";

type Context = Pick<StartContext, "config" | "paths" | "fileSystem">;

/**
 * Checks that the settings fit the data directory, and logs the warnings that a start would log for it.
 *
 * @throws {StartError} with the error that a start would fail with.
 */
export async function checkDataDir(
  config: ServerConfig,
  { fileSystem, logger }: Pick<StartContext, "fileSystem" | "logger">,
): Promise<{ readonly isEmpty: boolean }> {
  const context = { config, fileSystem, paths: pathsOf(config.dataDir, { walDir: config.walDir ?? "" }) };
  try {
    const found = classify(await inspect(context), config);
    if (found.kind === "rejected") throw found.error;
    if ("warnings" in found) for (const warning of found.warnings) logger.warn(...warning);
    if (found.kind === "etcd2-or-kv") {
      if (config.missingCertAuth !== undefined) await checkSnapshot(context);
      if (requiresRaisedLevel(config)) await checkLevel(context);
    }
    return { isEmpty: found.kind === "empty" };
  } catch (error) {
    throw error instanceof WalError ? asStartError(error) : error;
  }
}

/** Checks that a member without data could bootstrap or join with `initialCluster`. @throws {StartError} */
export async function checkFirstStart(config: ServerConfig): Promise<void> {
  await validateInitialCluster(config);
  if (config.initialClusterState === "existing") joinUrls(config);
}

/** Takes the level from the WAL's format, which needs no snapshot. */
async function checkLevel(context: Context): Promise<void> {
  const { metadata, format } = await scanLastSegment(context);
  // A start recovers a segment without a header from the previous one.
  if (metadata === null) return;
  const founding = await readFounding(context, metadata.clusterId);
  checkAutoLevel(context.config, founding, () => levelOfWalFormat(format) > 0);
}

/** Loads the snapshot only if it may record a takeover, because its keys take as much memory as the member's. */
async function checkSnapshot({ config, paths, fileSystem }: Context): Promise<void> {
  const snapshotter = new Snapshotter(paths.snap, { fileSystem });
  const snapshot = await snapshotter.load({ readOnly: true, lazySnapshot: true });
  if (snapshot === null || !(await includes(stateOf(snapshot), TAKEOVER_RECORD_BYTES))) return;
  const store = newStore();
  await store.recoverInSlices(stateOf(snapshot), { pause: () => setImmediate() });
  checkTakeoverMtls(store, config);
}

async function includes(data: Uint8Array | AsyncIterable<Uint8Array>, wanted: Buffer): Promise<boolean> {
  let window = Buffer.alloc(0);
  for await (const chunk of data instanceof Uint8Array ? [data] : data) {
    window = Buffer.concat([window.subarray(-wanted.length), chunk]);
    if (window.includes(wanted)) return true;
  }
  return false;
}
