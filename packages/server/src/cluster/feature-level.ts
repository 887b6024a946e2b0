// Feature levels. Level 0 is compatible with etcd. Level 1 adds raft entries that etcd and older kv releases
// would skip, so raising the level locks those programs out. Level N is stored as cluster version 100.N.0.

import { KvError, KvErrorCode } from "../kv-error.ts";
import type { Server } from "../server-api.ts";

/** The highest feature level that this release supports. */
export const MAX_FEATURE_LEVEL = 1;

/** Returns the feature level that a cluster version stands for. etcd's versions are level 0. */
export function featureLevelOf(clusterVersion: string | null): number {
  return Number(/^100\.(\d{1,9})\.0$/.exec(clusterVersion ?? "")?.[1] ?? 0);
}

/** Returns the cluster version of a feature level above 0. */
export function clusterVersionAt(level: number): string {
  return `100.${level}.0`;
}

/**
 * Checks that the member has applied a feature level. Call it before proposing an entry of that level.
 *
 * @throws {KvError} Code 600.
 */
export function requireFeatureLevel(server: Pick<Server, "featureLevel" | "etcdIndex">, level: number): void {
  if ((server.featureLevel ?? 0) >= level) return;
  const cause = `requires feature level ${level}`;
  throw new KvError(KvErrorCode.LevelTooLow, cause, server.etcdIndex);
}
