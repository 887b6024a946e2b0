// Roles: named sets of permissions, stored as JSON.

import { textToBytes } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import type { KeyRange } from "@kv/store/internal";
import { AuthError } from "./auth-error.ts";
import { covers } from "./key-patterns.ts";
import { grant, hasEmptyPattern, permissionsJson, revoke, type Permissions } from "./permissions.ts";

/** The built-in role with full access. It cannot be changed. */
export const ROOT_ROLE_NAME = "root";

/** The role for requests without credentials. */
export const GUEST_ROLE_NAME = "guest";

/** In the order of etcd's enum. */
export const RANGE_TYPES = ["read", "write", "readwrite"] as const;

/** A permission that the v3 API has granted. It applies only to that API, and never to guests. */
export interface RangePermission extends KeyRange {
  readonly type: (typeof RANGE_TYPES)[number];
}

/** A role as stored, or as a client sends it. */
export interface Role {
  readonly name: string;
  readonly permissions: Permissions;
  readonly ranges?: readonly RangePermission[] | undefined;
  /** Permissions to grant and revoke. Empty ones that are sent with a new role are stored with it. */
  readonly grant: Permissions | null;
  readonly revoke: Permissions | null;
}

/** An access to be authorized. */
export interface KeyAccess {
  /** The decoded path after `/v2/keys`, as sent. */
  readonly key: string;
  readonly isWrite: boolean;
  readonly recursive: boolean;
}

const EVERYTHING: Permissions = { read: ["/*"], write: ["/*"] };

/** The role `root`. */
export const ROOT_ROLE: Role = { name: ROOT_ROLE_NAME, permissions: EVERYTHING, grant: null, revoke: null };

/** The guest role that etcd 2 creates when auth is enabled. It has full access. */
export const OPEN_GUEST_ROLE: Role = { ...ROOT_ROLE, name: GUEST_ROLE_NAME };

/** Returns a role that permits nothing. */
export function emptyRole(name: string): Role {
  return { name, permissions: { read: [], write: [] }, grant: null, revoke: null };
}

/** Serializes a role as etcd does. Ranges are an extra field, which etcd and kv 1.2 ignore. */
export function roleJson(role: Role): string {
  const granted = role.grant === null ? "" : `,"grant":${permissionsJson(role.grant)}`;
  const revoked = role.revoke === null ? "" : `,"revoke":${permissionsJson(role.revoke)}`;
  const permissions = permissionsJson(role.permissions);
  const ranges = role.ranges?.length ? `,"ranges":[${role.ranges.map(rangeJson).join(",")}]` : "";
  return `{"role":${quoteJson(role.name)},"permissions":${permissions}${granted}${revoked}${ranges}}`;
}

function rangeJson({ type, key, rangeEnd }: RangePermission): string {
  const [from, to] = [key, rangeEnd].map((text) => Buffer.from(textToBytes(text)).toString("base64"));
  return `{"type":"${type}","key":"${from}","rangeEnd":"${to}"}`;
}

/** Reports whether a role allows an access. */
export function allows(role: Role, access: KeyAccess): boolean {
  if (role.name === ROOT_ROLE_NAME) return true;
  const patterns = access.isWrite ? role.permissions.write : role.permissions.read;
  if (patterns === null) return false;
  for (const pattern of patterns) if (covers(pattern, access.key, access)) return true;
  // `/dir` and `/dir/*` together cover a whole subtree. etcd allows this request only if it is sent as `/dir/`.
  const { key, recursive } = access;
  return recursive && key !== "" && patterns.includes(key) && patterns.includes(`${key}/*`);
}

/**
 * Applies grants and then revocations to a role.
 *
 * @throws {AuthError} if a grant is a duplicate or nothing changes.
 */
export function changedRole(old: Role, change: Role): Role {
  let { permissions } = old;
  if (change.grant !== null) permissions = grant(permissions, change.grant);
  if (change.revoke !== null) permissions = revoke(permissions, change.revoke);
  const changed: Role = { ...old, permissions, grant: null, revoke: null };
  if (roleJson(changed) === roleJson(old)) {
    throw new AuthError("E_AUTH_INVALID", "Role not updated. Use grant/revoke to update the role.");
  }
  return changed;
}

/**
 * Rejects empty patterns. etcd 2.3.8 stores them and then drops the connection of every request that is
 * checked against one.
 *
 * @throws {AuthError}
 */
export function checkPatterns(role: Role): void {
  if (!hasEmptyPattern(role.permissions) && (role.grant === null || !hasEmptyPattern(role.grant))) return;
  throw new AuthError("E_AUTH_INVALID", `Role ${role.name} contains an empty pattern`);
}
