// Version compatibility between members. Only the major and minor numbers are compared.

import { TransportError } from "./errors.ts";

/** A server or cluster version. */
export interface Version {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

/** The versions that a member announces: its own, and the lowest cluster version that it supports. */
export interface VersionPair {
  readonly server: string;
  readonly minCluster: string;
}

/** The version assumed for a member that sends no version header. 2.0 was the last release without one. */
export const UNANNOUNCED_VERSION = "2.0.0";

const VERSION = /^(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:[-+][0-9A-Za-z.+-]*)?$/;

/**
 * Parses a version such as `2.3.8` or `2.3.0-alpha.1+git`, and discards the suffix.
 *
 * @throws {TransportError} E_VERSION
 */
export function parseVersion(text: string): Version {
  const match = VERSION.exec(text);
  if (match === null) throw new TransportError("E_VERSION", `"${text}" is not a version`);
  return { major: Number(match[1]), minor: Number(match[2]), patch: Number(match[3]) };
}

/** Compares two versions by major and minor number. Returns a negative number, zero or a positive number. */
export function compareMinorVersions(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor;
}

/** Whether each member's version is at least the other's minimum. An invalid version is incompatible. */
export function areCompatible(local: VersionPair, remote: VersionPair): boolean {
  try {
    return (
      compareMinorVersions(parseVersion(remote.server), parseVersion(local.minCluster)) >= 0 &&
      compareMinorVersions(parseVersion(remote.minCluster), parseVersion(local.server)) <= 0
    );
  } catch (error) {
    if (error instanceof TransportError && error.code === "E_VERSION") return false;
    throw error;
  }
}
