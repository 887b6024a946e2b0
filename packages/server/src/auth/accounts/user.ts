// Users: a name, a password hash and role names, stored as JSON.

import { compareText } from "@kv/shared/byte-strings";
import { quoteJson } from "@kv/store/internal";
import { AuthError } from "./auth-error.ts";
import { textsJson } from "./permissions.ts";
import { ROOT_ROLE_NAME } from "./role.ts";

/** The user that must exist before auth can be enabled. It always has the role `root`. */
export const ROOT_USER_NAME = "root";

/** Stands for an empty hash in etcd 3: no password matches, but a new one can be set. */
export const UNUSABLE_HASH = "!";

/** A user as stored. */
export interface User {
  readonly name: string;
  /** The bcrypt hash, or "" if it is redacted or the user has no password. */
  readonly password: string;
  /** Role names, or null if never set. etcd encodes null and an empty list differently. */
  readonly roles: readonly string[] | null;
}

/** A user as sent by a client. The password is plaintext, or "" if omitted. */
export interface UserChange extends User {
  readonly grant: readonly string[];
  readonly revoke: readonly string[];
}

/** Serializes a user as etcd stores it. */
export function userJson({ name, password, roles }: User): string {
  const passwordMember = password === "" ? "" : `,"password":${quoteJson(password)}`;
  return `{"user":${quoteJson(name)}${passwordMember},"roles":${textsJson(roles)}}`;
}

/** Adds the role `root` if the user is `root`. */
export function withRootRole(user: User): User {
  const roles = user.roles ?? [];
  if (user.name !== ROOT_USER_NAME || roles.includes(ROOT_ROLE_NAME)) return user;
  return { ...user, roles: [...roles, ROOT_ROLE_NAME] };
}

/**
 * Applies grants and then revocations to a user. `password` is the new hash, or null to keep the old one.
 *
 * @throws {AuthError} if a grant is a duplicate, a revoked role was not granted, or nothing changes.
 */
export function changedUser(old: User, change: UserChange, password: string | null): User {
  const roles = new Set(old.roles);
  for (const role of change.grant) {
    if (roles.has(role)) {
      throw new AuthError("E_AUTH_CONFLICT", `Granting duplicate role ${role} for user ${old.name}`);
    }
    roles.add(role);
  }
  for (const role of change.revoke) {
    if (!roles.delete(role)) {
      throw new AuthError("E_AUTH_CONFLICT", `Revoking ungranted role ${role} for user ${old.name}`);
    }
  }
  const changed: User = {
    name: old.name,
    password: password ?? old.password,
    roles: [...roles].toSorted(compareText),
  };
  if (userJson(changed) === userJson(old)) {
    const text = "User not updated. Use grant/revoke/password to update the user.";
    throw new AuthError("E_AUTH_INVALID", text);
  }
  return changed;
}
