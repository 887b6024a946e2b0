// The current user and their permissions.

import { signal } from "@preact/signals";

/** The response of `/ui/api/me`. */
export interface Me {
  /** `open` means that auth is disabled, and `refused` that the credentials are wrong. */
  readonly kind: "open" | "guest" | "user" | "refused";
  readonly name: string | null;
  readonly isRoot: boolean;
  /** Key patterns. */
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly isReadOnly: boolean;
  readonly isGateway: boolean;
  /** The current store index. */
  readonly index: number;
}

/** True if the server's build differs from the page's. */
export const isOutdated = signal(false);

/** Null until the server identifies the user. */
export const me = signal<Me | null>(null);

/** Compares identity and permissions, ignoring the index. */
export function isSameMe(one: Me, other: Me | null): boolean {
  return other !== null && JSON.stringify({ ...one, index: 0 }) === JSON.stringify({ ...other, index: 0 });
}

/** Reports whether a permission pattern matches a key. */
function covers(pattern: string, key: string): boolean {
  return pattern.endsWith("*") ? key.startsWith(pattern.slice(0, -1)) : pattern === key;
}

/** Decides whether to show write controls for a key. The server enforces permissions itself. */
export function mayWrite(key: string): boolean {
  const known = me.value;
  if (known === null || known.isReadOnly) return false;
  return known.write.some((pattern) => covers(pattern, key));
}

/** Returns `directory/` or `directory`, whichever the user has permission to read, or null if neither. */
export function readableForm(directory: string): string | null {
  const patterns = me.value?.read ?? [];
  const withSlash = `${directory}/`;
  return [withSlash, directory].find((key) => patterns.some((pattern) => covers(pattern, key))) ?? null;
}
