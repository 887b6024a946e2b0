// Role permissions: key patterns for reading and writing.

import { compareText } from "@kv/shared/byte-strings";
import { quoteJson } from "@kv/store/internal";
import { AuthError } from "./auth-error.ts";

/** A list of patterns, or null if never set. etcd encodes null and an empty list differently. */
export type Patterns = readonly string[] | null;

/** Read and write patterns. */
export interface Permissions {
  readonly read: Patterns;
  readonly write: Patterns;
}

/** Serializes permissions as etcd does. */
export function permissionsJson({ read, write }: Permissions): string {
  return `{"kv":{"read":${textsJson(read)},"write":${textsJson(write)}}}`;
}

/** Serializes a list of strings, or `null`. */
export function textsJson(texts: readonly string[] | null): string {
  return texts === null ? "null" : `[${texts.map(quoteJson).join(",")}]`;
}

/** Reports whether there are no patterns. */
export function isEmpty({ read, write }: Permissions): boolean {
  return (read ?? []).length === 0 && (write ?? []).length === 0;
}

/** Reports whether any pattern is empty. An empty pattern matches no key. */
export function hasEmptyPattern({ read, write }: Permissions): boolean {
  return (read ?? []).includes("") || (write ?? []).includes("");
}

/**
 * Adds patterns.
 *
 * @throws {AuthError} if one is already granted.
 */
export function grant(permissions: Permissions, added: Permissions): Permissions {
  return {
    read: withAdded(permissions.read, added.read, "read"),
    write: withAdded(permissions.write, added.write, "write"),
  };
}

/** Removes patterns, ignoring those that were not granted. */
export function revoke(permissions: Permissions, removed: Permissions): Permissions {
  return {
    read: withRemoved(permissions.read, removed.read),
    write: withRemoved(permissions.write, removed.write),
  };
}

function withAdded(patterns: Patterns, added: Patterns, kind: "read" | "write"): readonly string[] {
  const all = new Set(patterns);
  for (const pattern of added ?? []) {
    if (all.has(pattern)) {
      throw new AuthError("E_AUTH_CONFLICT", `Granting duplicate ${kind} permission ${pattern}`);
    }
    all.add(pattern);
  }
  return [...all].toSorted(compareText);
}

function withRemoved(patterns: Patterns, removed: Patterns): readonly string[] {
  const all = new Set(patterns);
  for (const pattern of removed ?? []) all.delete(pattern);
  return [...all].toSorted(compareText);
}
