// Compares server and cluster versions by major and minor number.

import { compareMinorVersions, parseVersion, type Version } from "@kv/rafthttp/internal";
import { ClusterDataError } from "../errors/fatal-errors.ts";
import { featureLevelOf, MAX_FEATURE_LEVEL } from "../config/feature-level.ts";

const UNREADABLE: Version = { major: 0, minor: 0, patch: 0 };

/** Whether `a` is lower than `b`, ignoring the patch number. A malformed version is the lowest. */
export function isLowerRelease(a: string, b: string): boolean {
  return compareMinorVersions(versionIn(a), versionIn(b)) < 0;
}

/** `2.3.8` as a cluster version: `2.3.0`. */
export function clusterVersionOf(version: string): string {
  const { major, minor } = versionIn(version);
  return `${major}.${minor}.0`;
}

/** Whether `text` is a version. `not_decided` is not. */
export function isVersion(text: string): boolean {
  return versionIn(text) !== UNREADABLE;
}

/** The message and its code for data or a cluster that {@link requiresNewerKvd}. */
export const NEWER_KVD_REQUIRED = {
  code: "newer-kvd-required",
  message: "the cluster version requires a newer kvd: upgrade kvd and kvctl",
} as const;

/** Whether a cluster version is from 100 up and not a supported feature level. No flag overrides this. */
export function requiresNewerKvd(clusterVersion: string | null): boolean {
  if (clusterVersion === null || versionIn(clusterVersion).major < 100) return false;
  const level = featureLevelOf(clusterVersion);
  return level === 0 || level > MAX_FEATURE_LEVEL;
}

/** Whether restoring a snapshot or applying an entry failed because the data requires a newer release. */
export function isNewerKvdRequired(error: unknown): boolean {
  return error instanceof ClusterDataError && error.fields.code === NEWER_KVD_REQUIRED.code;
}

function versionIn(text: string): Version {
  try {
    return parseVersion(text);
  } catch {
    return UNREADABLE;
  }
}
