// The feature level that a cluster is created with. Unlike `featureLevel`, it never raises existing data.
//
// A level can be set only when all members are connected, which may be after restarts. Each founding member
// therefore records the ID of the cluster that it creates. A restore gives the cluster another ID.

import type { NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { featureLevelOf } from "../config/feature-level.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { ADVISED_LEVEL } from "../errors/upgrade-advice.ts";
import type { StartContext } from "./context.ts";
import { marker } from "../datadir/markers.ts";

/** Records that this member starts without data and with an initial level. Call it before creating the WAL. */
export async function recordInitialLevel(context: StartContext, clusterId: NodeId): Promise<void> {
  if (context.config.initialFeatureLevel) await marker(context, "initial-level").write({ clusterId });
}

/** Returns the configured initial level if the member's data was created with one, and otherwise 0. */
export async function readInitialLevel(context: StartContext, clusterId: NodeId): Promise<number> {
  const { initialFeatureLevel = 0 } = context.config;
  if (initialFeatureLevel === 0) return 0;
  return (await marker(context, "initial-level").read())?.clusterId === clusterId ? initialFeatureLevel : 0;
}

/**
 * Rejects `auto` on existing data of level 0, unless `featureLevel` permits raising it. The first member that joined
 * would otherwise raise it permanently.
 *
 * @throws {StartError}
 */
export function checkAutoLevel({ log }: OpenedStorage, store: Store, { config }: StartContext): void {
  if (config.initialClusterState !== "auto" || (config.featureLevel ?? 0) > 0) return;
  const versions = [store.peek(VERSION_PATH), ...log.entries.map(clusterVersionIn)];
  if (versions.some((version) => featureLevelOf(version) > 0)) return;
  const hint = `add --feature-level=${ADVISED_LEVEL} to raise the data permanently, or start without auto`;
  const fields = { code: "auto-needs-level", hint };
  throw new StartError("E_CLUSTER_CONFIG", "auto cannot use data of feature level 0", { fields });
}
