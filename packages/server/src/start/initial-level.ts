// The feature level that a cluster is created with. Unlike `featureLevel`, it never raises existing data.
//
// A level can be set only when all members are connected, which may be after restarts. Each founding member
// therefore records the ID of the cluster that it creates. A restore gives the cluster another ID.

import type { NodeId } from "@kv/raft";
import { z } from "zod";
import type { RaftStack } from "../replication/raft-stack.ts";
import type { StartContext } from "./bootstrap.ts";
import { StateFile } from "./state-file.ts";

const markerFile = (context: StartContext): StateFile<{ clusterId: string }> =>
  new StateFile(context, "initial-level", z.object({ clusterId: z.string() }));

/** Records that this member starts without data and with an initial level. Call it before creating the WAL. */
export async function recordInitialLevel(context: StartContext, clusterId: NodeId): Promise<void> {
  if (context.config.initialFeatureLevel) await markerFile(context).write({ clusterId });
}

/** Returns the configured initial level if the member's data was created with one, and otherwise 0. */
export async function readInitialLevel(context: StartContext, clusterId: NodeId): Promise<number> {
  const { initialFeatureLevel = 0 } = context.config;
  if (initialFeatureLevel === 0) return 0;
  return (await markerFile(context).read())?.clusterId === clusterId ? initialFeatureLevel : 0;
}

/**
 * Returns `level` if the cluster has no feature level yet, and otherwise 0. The WAL's mark covers a lower level
 * that the member has stored but not applied yet.
 */
export function pendingInitialLevel(
  level: number,
  { cluster, formatGuard: { markedLevel } }: Pick<RaftStack, "cluster" | "formatGuard">,
): number {
  return cluster.featureLevel === 0 && (markedLevel === 0 || markedLevel === level) ? level : 0;
}
