// Feature levels. Level 0 is compatible with etcd. Level 3 has kv's own raft entries and files, which etcd would
// misread, so raising the level locks etcd out. Level 4 adds writes that apply once, and locks kv 1.5 out. Level N is
// stored as cluster version 100.N.0.
//
// Earlier releases also stored level 1, which has transactions and leases, and level 2, which adds etcd's v3 API. A member
// replays their entries as they first applied, and then proposes level 3.

import { assert } from "@kv/shared/assert";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";

/** Each level's cluster version and WAL format, in order. Every level needs a WAL format of its own. */
const LEVELS = [
  { level: 0, clusterVersion: "2.3.0", walFormat: 1 },
  { level: 1, clusterVersion: "100.1.0", walFormat: 2 },
  { level: 2, clusterVersion: "100.2.0", walFormat: 3 },
  { level: 3, clusterVersion: "100.3.0", walFormat: 4 },
  { level: 4, clusterVersion: "100.4.0", walFormat: 5 },
] as const;

/** A feature level that this release supports. */
export type FeatureLevel = (typeof LEVELS)[number]["level"];

/** The feature levels that this release supports, in ascending order. */
export const FEATURE_LEVELS: readonly FeatureLevel[] = Object.freeze(LEVELS.map(({ level }) => level));

/** The highest feature level that this release supports. */
export const MAX_FEATURE_LEVEL = 4;

/**
 * The level that levels 1 and 2 rise to, and that etcd 3's data is converted to. kv 1.5 supports it, so existing data
 * goes higher only at an operator's request.
 */
export const BASE_LEVEL = 3;

/** A feature level that a setting can select. */
export type SelectedLevel = 0 | typeof BASE_LEVEL | typeof MAX_FEATURE_LEVEL;

/** The lowest feature level of the `kv` mode. */
export const KV_LEVEL = 1;

/** The lowest feature level that serves the v3 API, and so can hold etcd 3's data. */
export const V3_LEVEL = 2;

/** Returns the level that a setting selects for existing data. The settings 1 and 2 mean 3. */
export function selectedLevel(setting: number): SelectedLevel {
  if (setting === 0) return 0;
  return setting <= BASE_LEVEL ? BASE_LEVEL : MAX_FEATURE_LEVEL;
}

/** Returns the feature level that a cluster version stands for. etcd's versions are level 0. */
export function featureLevelOf(clusterVersion: string | null): number {
  return Number(/^100\.(\d{1,9})\.0$/.exec(clusterVersion ?? "")?.[1] ?? 0);
}

/** Returns the row of a supported feature level. */
export function levelInfo(level: number): (typeof LEVELS)[number] {
  const info = LEVELS[level];
  assert(info !== undefined, "the feature level is supported");
  return info;
}

/** Returns the cluster version of a supported feature level. */
export function clusterVersionAt(level: number): string {
  return levelInfo(level).clusterVersion;
}

/** Returns the feature level that a WAL is marked for. A WAL without a format record has format 1. */
export function levelOfWalFormat(format = 1): number {
  return LEVELS.findLastIndex(({ walFormat }) => walFormat <= format);
}

/**
 * Checks that the member has applied a feature level. Call it before proposing an entry of that level.
 *
 * @throws {KvError} Code 600. Its cause names the lowest level that an operator can select for the entry.
 */
export function requireFeatureLevel(
  server: { readonly featureLevel: number; readonly etcdIndex: number },
  level: number,
): void {
  if (server.featureLevel >= level) return;
  const cause = `requires feature level ${selectedLevel(level)}`;
  throw new KvError(KvErrorCode.LevelTooLow, cause, server.etcdIndex);
}
