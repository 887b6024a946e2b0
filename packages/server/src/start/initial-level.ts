// The feature level that a cluster is created with. Unlike `featureLevel`, it never raises existing data.
//
// A level can be set only when all members are connected, which may be after restarts. Each founding member
// therefore records the ID of the cluster that it creates. A restore gives the cluster another ID.

import type { NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { initialLevelOf, type ServerConfig } from "../config/config.ts";
import { BASE_LEVEL, featureLevelOf } from "../config/feature-level.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { Founding } from "../cluster/founders.ts";
import type { DataDir } from "../datadir/state-file.ts";
import type { StartContext } from "./context.ts";
import { marker } from "../datadir/markers.ts";

/** Records that this member creates a cluster for a level above 0, if it does. Call it before creating the WAL. */
export async function recordFounding(
  context: StartContext,
  clusterId: NodeId,
  mode: Founding,
): Promise<void> {
  if (initialLevelOf(context.config) > 0) await marker(context, "initial-level").write({ clusterId, mode });
}

/** Returns how this member created its cluster, if both its data and its settings request a level above 0. */
export async function readFounding(
  context: DataDir & Pick<StartContext, "config">,
  clusterId: NodeId,
): Promise<Founding | undefined> {
  const stored = await marker(context, "initial-level").read();
  return stored?.clusterId === clusterId && initialLevelOf(context.config) > 0 ? stored.mode : undefined;
}

/** Whether the snapshot in `store`, or an entry after it, has a level above 0. */
export function hasRaisedLevel({ log }: OpenedStorage, store: Store): boolean {
  const versions = [store.peek(VERSION_PATH), ...log.entries.map(clusterVersionIn)];
  return versions.some((version) => featureLevelOf(version) > 0);
}

/** Whether the settings allow a restart only on data above level 0, or on data that `auto` has created. */
export function requiresRaisedLevel({ initialClusterState, featureLevel = 0 }: ServerConfig): boolean {
  return initialClusterState === "auto" && featureLevel === 0;
}

/**
 * Rejects `auto` on existing data of level 0, unless `featureLevel` permits raising it. The first member that joined
 * would otherwise raise it permanently.
 *
 * @throws {StartError}
 */
export function checkAutoLevel(
  config: ServerConfig,
  founding: Founding | undefined,
  isRaised: () => boolean,
): void {
  if (!requiresRaisedLevel(config) || founding === "auto" || isRaised()) return;
  const hint = `add --feature-level=${BASE_LEVEL} to raise the data permanently, or start without auto`;
  const fields = { code: "auto-needs-level", hint };
  throw new StartError("E_CLUSTER_CONFIG", "auto cannot use data of feature level 0", { fields });
}
